"""What a forced retry repeats, and the requests that make a worker go on in spite of a refusal."""

from __future__ import annotations

from contextlib import suppress

from durable_console._service.reading.encoded import check_codec
from durable_console._service.recovery.cautions import find_cautions
from durable_console._service.recovery.families import Families, Unreadable
from durable_console._service.recovery.retries import calls_to_run
from durable_core.contract import Listed
from durable_flow.runtime._operations.retry_checks import request_force


async def describe_repeats(families: Families, one: Listed) -> str:
    """Returns a sentence that names each call that a forced retry runs again."""
    with suppress(Unreadable):  # a caution says so
        member = await families.read(one.workflow, one)
        if member is not None and (calls := member.cancelled_by_force):
            names = ", ".join(map(repr, calls))
            return f"{one.workflow} is cancelled, so --force raises Cancelled at {names}."
        if member is not None and (repeats := await calls_to_run(families, member)):
            return f"--force runs {', '.join(map(str, repeats))} again."
    return f"--force resumes {one.workflow} in spite of that."


async def override_refusals(families: Families, one: Listed) -> None:
    """Leaves a request in each member that a retry reaches, and that has acted on its failure.

    Only a member with that caution gets one: the operator has not been told about any other.
    """
    cautions = await find_cautions(families, one)
    acted = {caution.workflow for caution in cautions if caution.kind == "later call"}
    with suppress(Unreadable):  # a caution says so
        top = await families.read(one.workflow, one) if acted else None
        if top is None:
            return
        async for member in families.reached_by_retry(top):
            if member.workflow in acted:
                await check_codec(families.store, member.workflow)
                await request_force(families.store, member.workflow)
