"""A worker that starts, and the workflows that other workers had no function for."""

import asyncio
from datetime import timedelta

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Run, Worker, result, start, status


async def quick(_run: Run) -> int:
    return 1


async def test_a_worker_that_starts_leaves_the_postponed_of_other_queues_there() -> None:
    """RUN-WORK-UNKNOWN: the clock stands still, so only the start of a worker wakes them."""
    default = MemoryDurable(clock=ManualClock())
    mail = MemoryDurable(queue="mail", memory=default.memory)
    await start(mail, "new/1")
    await start(default, "new/2")
    for store in mail, default:
        await Worker(store).settle({"other": quick})
    async with Worker(default).running({"new": quick}), asyncio.timeout(60):
        # it wakes them in the order of their ids
        assert await result(default, "new/2", int, wait=timedelta(minutes=1)) == Finished(1)
    left = await status(default, "new/1")
    assert left is not None
    assert (left.state, left.other_queue) == ("retrying", "mail")
