"""How often a step that calls `tell` continuously writes to the store."""

import asyncio

from timed_world import W, in_virtual_time

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Worker, start, tell, told


@in_virtual_time
async def test_a_steady_stream_is_written_about_ten_times_per_second(monkeypatch):
    """RUN-TELL: entries are published in batches while the step runs."""
    store = MemoryDurable(clock=VirtualClock())
    publish = store.checkpointer.publish
    writes = 0

    async def counted(*arguments, **options):
        nonlocal writes
        writes += 1
        return await publish(*arguments, **options)

    async def count_for_a_second() -> None:
        for number in range(100):
            tell(number)
            await asyncio.sleep(0.01)

    async def workflow(run):
        await run.step("count", count_for_a_second)

    monkeypatch.setattr(store.checkpointer, "publish", counted)
    await start(store, W)
    await Worker(store).settle(workflow)
    assert [entry.value async for entry in told(store, W)] == list(range(100))
    assert 9 <= writes <= 11
