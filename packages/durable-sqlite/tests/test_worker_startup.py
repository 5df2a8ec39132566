"""What a worker wakes at its start, in a store whose catalog shows every queue."""

import asyncio
from datetime import timedelta

from durable_core.contract import Finished
from durable_core.engines import postponing
from durable_flow.runtime import Run, Worker, result, start
from durable_flow.runtime.worker._loop import startup as _startup
from durable_sqlite import SqliteDurable

HOUR = timedelta(hours=1)


async def report(run: Run) -> int:
    return 1


async def test_a_workflow_that_another_queue_has_postponed_stays_there(durable, path, monkeypatch):
    """RUN-WORK-UNKNOWN: its id comes first, so it is passed before the other one is woken."""
    monkeypatch.setattr(postponing, "while_function_is_missing", lambda _: HOUR)
    monkeypatch.setattr(_startup, "_TIMEOUT", 60.0)
    async with SqliteDurable.at(path, queue="gpu") as gpu:
        for store, workflow in (gpu, "report/1"), (durable, "report/2"):
            await start(store, workflow)
            await Worker(store).settle({"other": report})
    async with asyncio.timeout(60), Worker(durable).running({"report": report}):
        assert await result(durable, "report/2", int, wait=HOUR) == Finished(1)
    (left,) = await durable.workflows(prefix="report/1")
    assert (left.state, left.other_queue) == ("retrying", "gpu")
