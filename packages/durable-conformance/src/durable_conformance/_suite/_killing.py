"""Kills a process while it is busy, however slow or fast its store is."""

import asyncio
from asyncio.tasks import sleep
from contextlib import suppress

from durable_conformance._support.context import Bench
from durable_conformance._support.expect import Broken, answers
from durable_conformance._support.processes import Died, Process

FRACTIONS = (0.25, 0.5, 0.75)  # how far into a slow call successive processes are killed

_SLOW_CALL = 0.02  # seconds; a shorter call is too fast to time a kill within it
_POLL = 0.002  # seconds


async def killed_at_work(
    bench: Bench, process: Process, work: asyncio.Task[object], fraction: float = 0.5
) -> None:
    """Kills a process during its work, which repeats one call or a pair of calls.

    Two calls complete first. With a slow store the kill comes after `fraction` of the third, and
    with a fast one at a random moment.
    """
    try:
        await _wait_for_moment(bench, process, work, fraction)
    finally:
        await process.kill()
        await asyncio.wait([work])
        failure = None if work.cancelled() else work.exception()
    if failure is not None and not isinstance(failure, Died):
        raise Broken(
            "the work of a process that is killed ends with it",
            f"{type(failure).__name__}: {failure}",
        )


async def _wait_for_moment(
    bench: Bench, process: Process, work: asyncio.Task[object], fraction: float
) -> None:
    first = len(process.call_seconds)

    async def wait_for_calls(count: int) -> None:
        while not work.done() and len(process.call_seconds) < first + count:
            await sleep(_POLL)

    await answers(wait_for_calls(2), "two calls by another process", times=6)
    if work.done():
        return
    seconds = process.call_seconds[first]
    with suppress(TimeoutError):
        if seconds > _SLOW_CALL:  # this times out, unless only the first call was slow
            async with asyncio.timeout(seconds * fraction):
                await wait_for_calls(3)
        await sleep(bench.random.uniform(0.02, 0.1))
