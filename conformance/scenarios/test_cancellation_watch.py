"""A worker learns of the cancellation of its running steps in one call, on each store."""

import asyncio
from collections import Counter
from datetime import timedelta

import pytest

from durable_flow.runtime import Worker, cancel, result, start_many

MINUTE = timedelta(minutes=1)
RUNNING = 20


@pytest.mark.slow
@pytest.mark.parametrize("search_fails", [False, True])
async def test_only_the_cancelled_workflow_reads_its_records(place, monkeypatch, search_fails):
    """If the search fails, all do, and the cancellation still arrives."""
    began = asyncio.Semaphore(0)
    searched = asyncio.Semaphore(0)
    loads = Counter()

    async def hang() -> None:
        began.release()
        await asyncio.Event().wait()

    async def job(run):
        await run.step("hang", hang, cancellable=True)

    async with asyncio.timeout(60), place.leased(timedelta(seconds=10)).open() as store:
        kind = type(store.checkpointer)
        real_load, real_having = kind.load, kind.having

        async def load(self, workflow, *, skip=0):
            loads[workflow] += 1
            return await real_load(self, workflow, skip=skip)

        async def having(self, key, workflows):
            searched.release()
            if search_fails:
                raise ConnectionError("refused")
            return await real_having(self, key, workflows)

        monkeypatch.setattr(kind, "load", load)
        monkeypatch.setattr(kind, "having", having)
        await start_many(store, {f"job/{number}": None for number in range(RUNNING)})
        async with Worker(store, grace=timedelta(0)).running({"job": job}):
            for _ in range(RUNNING):
                await began.acquire()
            loads.clear()
            await searched.acquire()
            await cancel(store, "job/7")
            assert await result(store, "job/7", wait=MINUTE) is not None
            readers = {workflow for workflow in loads if workflow.startswith("job/")}
    assert len(readers) == (RUNNING if search_fails else 1)
