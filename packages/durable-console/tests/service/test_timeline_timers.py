"""A history in which timers of the event loop have fired."""

import asyncio

from durable_conformance.memory import MemoryDurable
from durable_console._service.timeline import build_timeline
from durable_core import Run, Worker, start, status


async def test_timers_are_no_rows_of_the_timeline() -> None:
    async def body(run: Run) -> None:
        enough = asyncio.Event()
        export = asyncio.create_task(run.step("export", enough.wait, returns=bool))
        for _ in range(5):
            await asyncio.sleep(0.001)
        enough.set()
        await export
        await run.awaiting("approved", bool)

    store = MemoryDurable()
    await start(store, "job/1")
    await Worker(store).settle(body)
    history = await store.checkpointer.history("job/1")
    assert "ticks" in str([written.value for written in history.values()])
    timeline = build_timeline(
        await status(store, "job/1"), history, None, await store.scheduler.now()
    )
    assert [row.name for row in timeline.rows] == ["export", "approved"]
