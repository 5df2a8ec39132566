"""A step that outlives its cancellation is reported as stuck, and a long cleanup is not."""

import asyncio
import re
import threading
from datetime import timedelta

import pytest
from desk import text_of

from durable_core import Cancelled
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, cancel, start

MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)
STOCK = Limit("warehouse", at_once=1)


@pytest.mark.slow
async def test_a_thread_that_outlives_its_cancellation_is_stuck_and_names_its_limit(desk):
    began, may_end = threading.Event(), threading.Event()

    def hang() -> None:
        began.set()
        may_end.wait()

    async def export(run: Run) -> None:
        await run.step("run", hang, cancellable=True, limit=STOCK)

    await start(desk.store, "export/1")
    async with Worker(desk.store, budget=9 * HOUR).running({"export": export}):
        try:
            await asyncio.to_thread(began.wait)
            desk.clock.advance(7 * MINUTE)
            assert "kill -9" in await desk.cli("cancel", "export/1", "--yes")
            assert "export/1" not in await desk.cli("list", "--stuck")
            desk.clock.advance(MINUTE)
            for command in ["list", "--stuck"], ["show", "export/1"], ["doctor"]:
                assert re.search(r"export/1.*kill -9", await desk.cli(*command), re.S)
            for path in "workflow?id=export/1", "workers":
                assert "kill -9" in await desk.page(path)
            assert "still runs after its cancellation, for" in text_of(await desk.page("workers"))
            # it is known to be a job once the worker has reported its step
            assert re.search("1 (job|workflow) needs attention", await desk.page("overview"))
            assert await desk.verdicts("outlives its cancellation") == ["bad"]
            assert "holds   the limit warehouse, for " in await desk.cli("show", "export/1")
            assert re.search(r"holds  export/1, for \d+ min", await desk.cli("limits"))
        finally:
            may_end.set()


@pytest.mark.slow
async def test_a_long_cleanup_is_not_stuck(desk):
    began, may_end = asyncio.Event(), asyncio.Event()

    async def refund() -> None:
        began.set()
        await may_end.wait()

    async def order(run: Run) -> None:
        try:
            await run.sleep("wait", 5 * HOUR)
        except Cancelled:
            await run.step("refund", refund)
            raise

    await start(desk.store, "order/1")
    await Worker(desk.store).settle({"order": order})
    await cancel(desk.store, "order/1")
    async with Worker(desk.store, budget=9 * HOUR).running({"order": order}):
        try:
            await began.wait()
            desk.clock.advance(MINUTE)
            assert "order/1" not in await desk.cli("list", "--stuck")
        finally:
            may_end.set()
