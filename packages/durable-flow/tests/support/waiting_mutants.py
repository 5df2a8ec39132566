"""The wrong versions of `result_of` and `last_told`, for `test_flow_mutants.py`."""

from contextlib import suppress
from dataclasses import replace

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

WAIT = "durable_flow.runtime.execution.ends:_EndWait"


@breaks(
    "RUN-WAITERS", "durable_flow.runtime._operations.waiters:signals_to_keep", "Again forgets them"
)
def _(*_):
    return []


@breaks(
    "RUN-WAITERS",
    "durable_flow.runtime.worker._finalization:Finalizer.follow_up_failure",
    "nobody hears of a failure",
)
async def _(*_):
    pass


@breaks(
    "RUN-WAITERS-LOOK", "durable_flow.runtime.execution.ends:_look", "a waiter relies on its notice"
)
async def _(*_):
    return None


@breaks("RUN-WAITERS-WAIT", f"{WAIT}._describe", "each pass computes the deadline anew")
def _(real, wait):
    awaited, timeout = real(wait), wait._timeout
    return replace(awaited, until=timeout and awaited.since + timeout)


@breaks(
    "RUN-LAST-TOLD", "durable_flow.runtime.client._last_told:_last_after", "it reads only one page"
)
async def _(_real, streams, workflow, step, after):
    page = await streams.published(workflow, after=after)
    return next((one for one in reversed(page) if one.step.startswith(step)), None)


@breaks(
    "RUN-TELL-KEPT",
    "durable_flow.runtime._functions.streams:Stream.flush",
    "the record does not wait",
)
async def _(real, stream):
    with suppress(ConnectionError):
        await real(stream)
