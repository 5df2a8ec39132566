"""Workflows that start others, and those that they start."""

from datetime import timedelta

from durable_core import GiveUp, StepFailed
from durable_flow.runtime import Run

DAY = timedelta(days=1)


async def parent(run: Run) -> list[int]:
    return [
        await run.child(f"page {number}", f"child/{run.workflow} {number}", number, returns=int)
        for number in range(3)
    ]


async def child(run: Run) -> int:
    number = await run.input(int)
    await run.sleep("a while", DAY * number)
    return number * number


async def careful(run: Run) -> str:
    """Says what became of its child."""
    try:
        return await run.child("it", "broken/1", returns=str)
    except StepFailed as failed:
        return f"{failed.kind}: {failed.message}"


async def broken(run: Run) -> str:
    await run.awaiting("go", bool)
    raise GiveUp("no luck")


BODIES = {"parent": parent, "child": child, "careful": careful, "broken": broken}
