"""For which workflows a worker asks its store."""

import asyncio
import time
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Worker, WorkflowCache, start

SECOND = timedelta(seconds=1)


class Store(MemoryDurable):
    """Reports the period that was asked for before each pause."""

    def __init__(self):
        self.time = ManualClock()
        super().__init__(clock=self.time)
        self.periods = {}
        self.pauses = asyncio.Queue()

    def prefer(self, turn, period, /):
        self.periods[turn.holder] = period

    async def pause(self, turn, due, /, **report):
        await super().pause(turn, due, **report)
        self.pauses.put_nowait(self.periods.get(turn.holder))

    async def asked_for(self, workflow, steps):
        await start(self, workflow, steps)
        return await self.pauses.get()


async def nothing() -> None:
    pass


async def chat(run):
    for number in range(await run.input(int)):
        await run.step(f"step {number}", nothing)
    await run.awaiting("question", str)


@asynccontextmanager
async def working(*, jobs=0, **options):
    store, has_begun, may_end = Store(), asyncio.Semaphore(0), asyncio.Event()

    async def long_step() -> None:
        has_begun.release()
        await may_end.wait()

    async def job(run):
        await run.step("long", long_step)

    async with Worker(store, **options).running([chat, job]):
        for number in range(jobs):
            await start(store, f"job/{number}")
            await has_begun.acquire()
        try:
            yield store
        finally:
            may_end.set()


@pytest.fixture
def use_cpu(monkeypatch):
    """Lets a second pass, of which the process uses a share."""
    used = [0.0]
    monkeypatch.setattr(time, "process_time", lambda: sum(used))

    def use(store, share):
        used.append(share)
        store.time.advance(SECOND)

    return use


async def test_a_worker_asks_for_a_workflow_as_long_as_it_caches_it():
    """RUN-CACHE-STAYS"""
    async with working(cache=WorkflowCache(max_idle=7 * SECOND)) as store:
        assert await store.asked_for("chat/long", 40) == 7 * SECOND
        assert await store.asked_for("chat/short", 3) is None


@pytest.mark.parametrize("cache", [None, WorkflowCache(max_bytes=1)], ids=["none", "too small"])
async def test_a_worker_does_not_ask_for_what_it_cannot_cache(cache):
    """RUN-CACHE-STAYS"""
    async with working(cache=cache) as store:
        assert await store.asked_for("chat/1", 40) is None


async def test_a_draining_worker_does_not_ask():
    """RUN-CACHE-STAYS"""
    store = Store()
    worker = Worker(store, cache=WorkflowCache(min_records=0))

    async def drain() -> None:
        worker.drain()
        await asyncio.sleep(0)

    async def last(run):
        await run.step("drain", drain)
        await run.awaiting("question", str)

    async with worker.running(last):
        assert await store.asked_for("last/1", 0) is None


async def test_a_busy_worker_lets_a_bounded_number_of_records_move(use_cpu):
    """RUN-CACHE-SPREADS"""
    async with working(jobs=1) as store:
        use_cpu(store, 1.0)
        periods = [await store.asked_for(f"chat/{number}", 120) for number in range(5)]
        assert [period is None for period in periods] == [True, True, True, False, False]
        use_cpu(store, 1.0)
        assert await store.asked_for("chat/later", 120) is None


@pytest.mark.parametrize(("share", "jobs"), [(0.5, 1), (1.0, 0)])
async def test_twin_a_workflow_stays_with_a_worker_that_has_little_else(use_cpu, share, jobs):
    """RUN-CACHE-SPREADS"""
    async with working(jobs=jobs) as store:
        for number in range(5):
            use_cpu(store, share)
            assert await store.asked_for(f"chat/{number}", 40) is not None


@pytest.mark.parametrize(("jobs", "moved"), [(0, 0), (1, 1), (5, 5), (20, 20)])
async def test_the_more_turns_pile_up_the_more_workflows_move(use_cpu, jobs, moved):
    """RUN-CACHE-SPREADS: they use no CPU, as when they wait for a model."""
    async with working(jobs=jobs, cache=WorkflowCache(min_records=5)) as store:
        use_cpu(store, 0.0)
        periods = [await store.asked_for(f"chat/{number}", 5) for number in range(20)]
        assert periods.count(None) == moved


async def test_a_worker_that_has_taken_over_a_workflow_delays_its_next_move(use_cpu):
    """RUN-CACHE-SPREADS"""
    async with working(jobs=20, cache=WorkflowCache(min_records=5)) as store:
        use_cpu(store, 0.0)
        for number in range(5):
            await store.checkpointer.supply("chat/0", f"step {number}", None)
        periods = [await store.asked_for(f"chat/{number}", 5) for number in range(5)]
        assert [period is None for period in periods] == [False, False, False, True, True]
