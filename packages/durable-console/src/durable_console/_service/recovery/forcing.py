"""What a forced retry repeats, and the requests that make a worker go on in spite of a refusal."""

from __future__ import annotations

from contextlib import suppress

from durable_console._service.reading.encoded import check_codec
from durable_core.contract import Listed
from durable_flow._recovery.families import Families, Unreadable
from durable_flow._recovery.reruns import calls_to_run, refusals_to_override
from durable_flow.runtime._operations.retry_checks import request_force


async def describe_repeats(families: Families, one: Listed) -> str:
    """Returns a sentence that names each call that a forced retry runs again."""
    with suppress(Unreadable):  # a caution says so
        member = await families.read(one.workflow, one)
        if member is not None and (calls := member.cancelled_by_force):
            names = ", ".join(map(repr, calls))
            return f"{one.workflow} is cancelled, so a forced retry raises Cancelled at {names}."
        if member is not None and (repeats := await calls_to_run(families, member)):
            return f"A forced retry runs {', '.join(map(str, repeats))} again."
    return f"A forced retry resumes {one.workflow} in spite of that."


async def override_refusals(families: Families, one: Listed) -> None:
    """Leaves the requests with which a retry of a workflow goes on in spite of refusals."""
    for workflow in await refusals_to_override(families, one):
        await check_codec(families.store, workflow)
        await request_force(families.store, workflow)
