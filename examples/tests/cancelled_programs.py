"""Programs that fall into the traps of which the guides to cancellation and sagas warn."""

import asyncio
from datetime import timedelta

from durable_flow import GiveUp, Retry, Run, Saga, StepFailed, Undone, workflow


class Declined(Exception): ...


async def notify(text: str) -> None: ...
async def charge(key: str) -> None: ...
async def refund(key: str) -> None: ...


@workflow
async def visit(run: Run) -> None:
    try:
        await run.awaiting("left", bool)
    finally:
        await run.step("thank", notify, "thanks", retry=Retry())
        await run.sleep("pause", timedelta(days=1))  # a cancel here skips the survey
        await run.step("survey", notify, "survey", retry=Retry())


async def announce_downtime(run: Run) -> None:
    await run.step("down", notify, "down", retry=Retry())
    await run.sleep("window", timedelta(hours=6))
    await run.step("up", notify, "up", retry=Retry())


@workflow
async def maintenance(run: Run) -> None:
    await asyncio.shield(announce_downtime(run))
    await run.step("report", notify, "report", retry=Retry())


@workflow
async def screened_order(run: Run) -> str:
    key, cleared = run.idempotency_key("charge"), asyncio.Event()

    async def pay() -> None:
        async with Saga(run) as saga:
            saga.undo("refund", refund, key)
            await run.step("charge", charge, key, failures=(Declined,), retry=Retry.forever())
            await cleared.wait()  # a block that has completed would stay done

    async def check() -> None:
        if await run.awaiting("fraud", bool):
            raise GiveUp("fraud")
        cleared.set()

    outcome = "paid"
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(pay())
            group.create_task(check())
    except* Undone:
        outcome = "declined"
    except* StepFailed, GiveUp:
        outcome = "stopped"
    return outcome
