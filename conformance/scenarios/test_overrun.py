"""A plain step that outlasts its budget, on every store."""

import asyncio
import threading
from datetime import timedelta

import pytest

from durable_core import Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Worker, result, send, start

LEASE = timedelta(seconds=3)


@pytest.mark.slow
async def test_it_runs_once_and_its_result_is_kept(shared_place, caplog):
    """RUN-WORK-OVERRUN: in a `def` workflow, which gets a message meanwhile."""
    copies, go = [], threading.Event()

    def export() -> int:
        copies.append(len(copies) + 1)
        copy = copies[-1]
        go.wait(100)
        return copy

    @workflow
    def report(run: BlockingRun) -> int:
        return run.step("export", export)

    async with shared_place.leased(LEASE).open() as store:
        await start(store, "report/1")
        async with asyncio.timeout(90), Worker(store, budget=LEASE).running(report):
            try:
                for line in "budget ends", "still runs here":
                    while line not in caplog.text:  # noqa: ASYNC110
                        await asyncio.sleep(0.01)
                    await send(store, "report/1", "any news?")
            finally:
                go.set()
            assert await result(store, "report/1", wait=20 * LEASE) == Finished(1)
    assert copies == [1]
