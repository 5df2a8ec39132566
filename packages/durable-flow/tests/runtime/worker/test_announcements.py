"""What a worker tells the store about itself."""

import asyncio

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core.contract import Finished
from durable_flow.runtime import Run, Worker, start
from durable_flow.runtime.worker._loop import announcements as _announcements


class Listening(MemoryDurable):
    """Says when a worker has announced itself."""

    def __init__(self) -> None:
        super().__init__(clock=ManualClock())
        self.announced = asyncio.Event()

    async def announce(self, *arguments) -> None:
        await super().announce(*arguments)
        self.announced.set()


async def order(run: Run) -> int:
    return 1


@pytest.mark.parametrize(
    ("functions", "names"), [({"order": order, "": order}, ("", "order")), (order, None)]
)
async def test_a_worker_is_active_until_it_stops(functions, names, monkeypatch) -> None:
    """RUN-WORK-ANNOUNCE: with its queue, its limit and its names."""
    monkeypatch.setattr(_announcements, "_LAST", 60.0)
    store = Listening()
    async with Worker(store, name="w", limit=7).running(functions):
        await store.announced.wait()
        (one,) = await store.roster()
        assert (one.worker, one.queue, one.concurrency, one.names) == ("w", "default", 7, names)
        assert one.is_active
    assert [one.is_active for one in await store.roster()] == [False]


async def test_a_full_worker_announces_itself_until_it_drains(monkeypatch) -> None:
    """RUN-WORK-ANNOUNCE: it does not poll, and is inactive before its last pass has ended."""
    monkeypatch.setattr(_announcements, "_INTERVAL", 0.01)
    store, began, may_end = Listening(), asyncio.Event(), asyncio.Event()

    async def slow(run: Run) -> None:
        began.set()
        await run.step("wait", may_end.wait, returns=bool)

    await start(store, "slow/1")
    worker = Worker(store, limit=1)
    async with worker.running({"slow": slow}):
        await began.wait()
        for _ in range(2):
            store.announced.clear()
            await store.announced.wait()
        worker.drain()
        while (await store.roster())[0].is_active:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        may_end.set()


@pytest.mark.parametrize("hangs", [False, True])
async def test_a_failure_to_announce_disturbs_nothing(hangs, monkeypatch, caplog) -> None:
    """RUN-WORK-ANNOUNCE: the work is done, and the worker ends."""
    monkeypatch.setattr(_announcements, "_LAST", 0.01)

    class Broken(MemoryDurable):
        async def announce(self, *arguments) -> None:
            if hangs:
                await asyncio.Event().wait()
            raise OSError("no")

    store = Broken()
    await start(store, "order/1")
    async with Worker(store).running({"order": order}):
        while await store.result("order/1") is None:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    assert await store.result("order/1") == Finished(1)
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


async def test_settle_announces_nothing() -> None:
    """RUN-WORK-ANNOUNCE: it is no worker that an operator could count on."""
    store = MemoryDurable()
    await Worker(store).settle({"order": order})
    assert await store.roster() == []


async def test_an_announcement_that_has_failed_is_repeated_sooner(monkeypatch) -> None:
    """RUN-WORK-ANNOUNCE: until then the operator sees a queue without a worker."""
    monkeypatch.setattr(_announcements, "_INTERVAL", 3600.0)
    monkeypatch.setattr(_announcements, "_RETRY", 0.01)
    errors = [OSError("no")]

    class Recovering(Listening):
        async def announce(self, *arguments) -> None:
            if errors:
                raise errors.pop()
            await super().announce(*arguments)

    store = Recovering()
    async with asyncio.timeout(30), Worker(store).running({"order": order}):
        await store.announced.wait()
        assert [one.is_active for one in await store.roster()] == [True]
