"""What a forced retry repeats, and the requests that make a worker go on in spite of a refusal."""

from contextlib import suppress

from durable_console._service.reading.encoded import check_codec
from durable_console._service.recovery.notes import of_futility
from durable_core.contract import Listed
from durable_flow._recovery.families import Families, Unreadable
from durable_flow._recovery.futility import find_futility
from durable_flow._recovery.hazards import find_hazards
from durable_flow._recovery.members import Member
from durable_flow._recovery.reruns import Call, calls_to_run, refusals_to_override
from durable_flow.runtime._interface.operators import request_force


async def describe_repeats(families: Families, one: Listed) -> str:
    """Names each call that a forced retry runs again, and says if the workflow will fail again."""
    sentences: list[str] = []
    with suppress(Unreadable):  # a caution reports an unreadable relative
        if (member := await families.read(one.workflow, one)) is not None:
            sentences = [await _of_calls(families, member), await _of_failing(families, member)]
    effect = " ".join(filter(None, sentences))
    return effect or f"A forced retry resumes {one.workflow} in spite of that."


async def _of_calls(families: Families, member: Member) -> str:
    if calls := member.cancelled_by_force:
        names = ", ".join(map(repr, calls))
        return f"{member.workflow} is cancelled, so a forced retry raises Cancelled at {names}."
    repeats = await calls_to_run(families, member)
    return f"A forced retry runs {', '.join(map(str, repeats))} again." if repeats else ""


async def _of_failing(families: Families, member: Member) -> str:
    """Says why even a forced retry fails again and what helps, or returns ""."""
    workflow = member.workflow
    # A cancellation or a deadline ends the workflow, so it does not fail again.
    if member.cancelled_by_force or await families.is_overdue(member):
        return ""
    for hazard in await find_hazards(families, member.listed):
        if hazard.takes_result and hazard.cause in ("unknown outcome", "torn step"):
            step = Call(hazard.workflow, hazard.call)
            return (
                f"A forced retry does not run {step}, so {workflow} will fail again. Record the "
                "result of that step instead."
            )
    if futility := await find_futility(families, member):
        return (
            f"{of_futility(member, futility)} A force does not change that, so it will fail again. "
            "Cancel it, or do the rest by hand."
        )
    return ""


async def override_refusals(families: Families, one: Listed) -> None:
    """Records requests that make workers run a forced retry which they would else refuse."""
    for workflow in await refusals_to_override(families, one):
        await check_codec(families.store, workflow)
        await request_force(families.store, workflow)
