"""On either engine, only the workflow that kills its process fails."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest

import durable_core as core
import durable_flow.runtime as flow
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished
from durable_core.errors import Fenced

ZERO = timedelta(0)
LEASE = timedelta(minutes=1)
HOUR = timedelta(hours=1)


class Process:
    """A worker's view of the store. Once the process is killed, none of its writes arrive."""

    def __init__(self, store):
        self.store = MemoryDurable(memory=store.memory)
        self.is_dead = False
        self._cut(self.store.checkpointer, "record")
        for name in "pause", "finish", "fail", "hand_back":
            self._cut(self.store, name)
        begin = self.store.begin

        async def begin_if_alive(*arguments, **options):
            return [] if self.is_dead else await begin(*arguments, **options)

        self.store.begin = begin_if_alive

    def _cut(self, owner, name):
        real = getattr(owner, name)

        async def write(target, *arguments, **options):
            if self.is_dead:
                holder = getattr(target, "holder", target)
                raise Fenced(holder.workflow, holder.token)
            return await real(target, *arguments, **options)

        setattr(owner, name, write)


class Site:
    """Starts one process after another. An upload kills its process, and an order takes longer."""

    def __init__(self, engine, store, clock):
        self.engine, self.store, self.clock = engine, store, clock
        self.begun = Counter()
        self.deaths = 0

    async def resize(self, workflow: str) -> None:
        self.begun[workflow] += 1
        await turn_loop(20)
        self.process.is_dead = True

    async def charge(self, workflow: str) -> None:
        self.begun[workflow] += 1
        await turn_loop(60)

    async def upload(self, run):
        await run.step("resize", self.resize, run.workflow)

    async def order(self, run):
        await run.step("charge", self.charge, run.workflow)

    async def run_process(self, functions, engine=None):
        self.process = Process(self.store)
        await (engine or self.engine).Worker(self.process.store).settle(functions)
        self.deaths += self.process.is_dead
        self.clock.advance(HOUR)

    async def lose_worker(self):
        assert await self.store.begin(ZERO, HOUR, limit=100)
        self.clock.advance(2 * HOUR)

    async def listed(self, workflow):
        (listed,) = await self.store.workflows(prefix=workflow)
        return listed


async def turn_loop(times):
    for _ in range(times):
        await asyncio.sleep(0)


async def until(is_met):
    async with asyncio.timeout(60):
        while not await is_met():  # noqa: ASYNC110
            await asyncio.sleep(0.001)


async def mail(run): ...


@pytest.fixture
def site(engine, store, clock):
    return Site(engine, store, clock)


async def test_only_the_workflow_that_kills_its_process_fails(site, store):
    """RUN-WORK-SUSPECT, RUN-WORK-NEIGHBOURS"""
    orders = [f"order/{number}" for number in range(8)]
    for workflow in "upload/1", *orders:
        await core.start(store, workflow)
    for _ in range(15):
        await site.run_process([site.upload, site.order])
    assert "kills its process" in (await core.result(store, "upload/1")).reason
    assert [await core.result(store, one) for one in orders] == [Finished(None)] * 8
    assert site.deaths == 6


async def test_a_pass_that_each_new_process_repeats_keeps_the_count_of_crashes(site, store):
    """RUN-WORK-SUSPECT, RUN-CAUGHT-LOADED"""
    loaded = []

    def import_errors():
        if not loaded:
            loaded.append(type("Oversized", (ValueError,), {}))
        return loaded[0]

    async def inspect() -> None:
        raise import_errors()()

    async def upload(run):
        try:
            await run.step("inspect", inspect)
        except import_errors():
            await site.upload(run)

    await core.start(store, "upload/1")
    for _ in range(8):
        await site.run_process([upload])
        if loaded:
            loaded.pop().__qualname__ = "Gone"
    assert site.deaths == 6
    assert "kills its process" in (await core.result(store, "upload/1")).reason


async def test_suspects_run_a_quarter_at_a_time(site, store):
    """RUN-WORK-NEIGHBOURS: the next group begins as soon as the last has ended."""
    for number in range(8):
        await core.start(store, f"order/{number}")
    for _ in range(2):
        await site.lose_worker()

    async def is_idle():
        counts = await store.counts()
        return not counts["due"] and not counts["running"]

    finished = []
    async with site.engine.Worker(store).running([site.order]):
        for _ in range(4):
            await until(is_idle)
            finished.append((await store.counts())["finished"])
            site.clock.advance(LEASE / 3)
    assert finished == [2, 4, 6, 8]


@pytest.mark.parametrize("other", [core, flow], ids=["core", "flow"])
async def test_a_worker_of_another_service_keeps_the_count(site, store, other):
    """RUN-WORK-SUSPECT, RUN-WORK-UNKNOWN"""
    await core.start(store, "upload/1")
    for _ in range(7):
        await site.run_process([site.upload])
        await site.run_process([mail], other)
    assert isinstance(await core.result(store, "upload/1"), Failed)
    assert site.deaths == 6


async def test_progress_resets_the_count(site, store):
    """RUN-WORK-SUSPECT: each process saves one page, and dies in the next."""

    async def load_page() -> None:
        site.begun[site.deaths] += 1
        site.process.is_dead = site.begun[site.deaths] == 2

    async def catalog(run):
        for page in range(22):
            await run.step(f"page {page}", load_page)

    await core.start(store, "catalog/1")
    for _ in range(22):
        await site.run_process([catalog])
    assert (await core.result(store, "catalog/1"), site.deaths) == (Finished(None), 21)


async def test_expired_leases_alone_fail_no_workflow(site, store):
    """RUN-WORK-SUSPECT"""
    await core.start(store, "order/1")
    for _ in range(25):
        await site.lose_worker()
    await site.run_process([site.order])
    assert await core.result(store, "order/1") == Finished(None)


async def crash(site, times):
    await core.start(site.store, "upload/1")
    for _ in range(times):
        await site.run_process([site.upload])


async def test_a_crashed_workflow_waits_until_its_worker_has_been_up_for_a_while(site, store):
    """RUN-WORK-SUSPECT: after two counted crashes, for four thirds of a lease."""

    async def is_requeued():
        return ((await site.listed("upload/1")).due or began) > began

    await crash(site, 4)
    began = site.clock.now()
    async with site.engine.Worker(store).running([site.upload]):
        await until(is_requeued)
    assert (await site.listed("upload/1")).due - began == LEASE * 4 / 3


async def test_an_expiry_after_an_outage_is_no_crash(site, store, monkeypatch):
    """RUN-WORK-SUSPECT: the sixth loss would fail it, but the store has not answered."""
    begin, errors = store.begin, [ConnectionRefusedError()]

    async def refuse_once(*arguments, **options):
        if errors:
            site.clock.advance(HOUR)
            raise errors.pop()
        return await begin(*arguments, **options)

    await crash(site, 6)
    monkeypatch.setattr(store, "begin", refuse_once)
    async with asyncio.timeout(60), site.engine.Worker(store).running({"upload": mail}):
        assert await core.result(store, "upload/1", wait=100 * HOUR) == Finished(None)


class Waiting:
    """Workflows that run until their worker stops."""

    def __init__(self):
        self.running = []

    async def wait(self, workflow: str) -> None:
        self.running.append(workflow)
        await asyncio.Event().wait()

    async def job(self, run):
        await run.step("wait", self.wait, run.workflow)

    @asynccontextmanager
    async def on(self, worker):
        working = asyncio.create_task(worker.run([self.job]))
        try:
            yield
        finally:
            working.cancel()
            await asyncio.wait([working])

    async def until_running(self, count):
        async def is_running():
            return len(self.running) >= count

        await until(is_running)
        await turn_loop(100)


async def test_a_suspect_that_has_run_for_three_leases_lets_the_next_begin(site, store):
    """RUN-WORK-SURVIVED"""
    waiting, ahead = Waiting(), []

    class Ahead(MemoryDurable):
        """Only the worker's own clock moves, so that the running suspect keeps its lease."""

        def monotonic(self):
            return site.clock.monotonic() + sum(ahead)

    for number in range(2):
        await core.start(store, f"job/{number}")
    for _ in range(2):
        await site.lose_worker()
    async with waiting.on(site.engine.Worker(Ahead(memory=store.memory))):
        await waiting.until_running(1)
        assert waiting.running == ["job/0"]
        ahead.append(3 * LEASE.total_seconds())
        await store.scheduler.make_due("job/1")
        await waiting.until_running(2)


async def test_a_lost_worker_is_logged_and_recorded_once(site, store, caplog):
    """RUN-WORK-LOST: also if the next pass is requeued."""
    waiting = Waiting()
    await core.start(store, "job/1")
    await site.lose_worker()
    async with waiting.on(site.engine.Worker(store)):
        await waiting.until_running(1)
    await site.run_process({"job": mail})
    assert caplog.text.count("job/1: an attempt was lost") == 1
    assert {"lost": 1} in (await store.checkpointer.load("job/1")).values()


async def test_a_kill_during_the_grace_period_of_core_is_no_crash(store, clock):
    """RUN-WORK-KILLED. Flow's worker needs a real signal: see `test_worker_stop_signal.py`."""
    site, waiting, stop = Site(core, store, clock), Waiting(), asyncio.Event()
    process = Process(store)

    async def serve():
        async with core.Worker(process.store, grace=HOUR).running({"upload": waiting.job}):
            await stop.wait()

    await crash(site, 5)
    await store.scheduler.make_due("upload/1")
    serving = asyncio.create_task(serve())
    await turn_loop(100)
    clock.advance(HOUR)
    await waiting.until_running(1)
    stop.set()
    await turn_loop(100)
    process.is_dead = True
    serving.cancel()
    await asyncio.wait([serving])
    clock.advance(2 * HOUR)
    await site.run_process({"upload": mail})
    assert await core.result(store, "upload/1") == Finished(None)
