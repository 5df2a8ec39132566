"""Work that would outlast its step or the worker: a thread of an async step, and a cleanup."""

import asyncio
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta

import pytest
from polling import until

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, start
from durable_flow.runtime.events import Stalled, Unstalled
from durable_flow.runtime.worker._controls import left_threads_of
from durable_flow.runtime.worker._shutdown import left_threads as _left_threads
from durable_flow.runtime.worker._shutdown import running as _running

BRIEF = timedelta(seconds=0.02)
PATIENCE = timedelta(seconds=60)


class Outage(ThreadPoolExecutor):
    """A pool of one thread, and a call that hangs in it."""

    def __init__(self):
        super().__init__(1)
        self.has_begun, self.is_over = threading.Event(), threading.Event()
        self.is_expected = False

    def call(self):
        self.has_begun.set()
        self.is_over.wait()

    def submit(self, fn, /, *args):
        future = super().submit(fn, *args)
        if self.is_expected:  # on a busy machine it might otherwise time out before it begins
            self.has_begun.wait()
        return future


@pytest.fixture
async def outage():
    """As asyncio's pool, after a backlog, which may upset its count of idle threads."""
    pool = Outage()
    asyncio.get_running_loop().set_default_executor(pool)
    await asyncio.gather(*(asyncio.to_thread(time.sleep, 0.001) for _ in range(10)))
    pool.is_expected = True
    yield pool
    pool.is_over.set()


async def in_thread(call):
    await asyncio.to_thread(call)


async def shielded(call):
    await asyncio.shield(asyncio.to_thread(call))


async def in_executor(call):
    await asyncio.get_running_loop().run_in_executor(None, call)


async def with_own_timeout(call):
    await asyncio.wait_for(asyncio.to_thread(call), BRIEF.total_seconds() / 2)


@pytest.mark.parametrize("hang", [in_thread, shielded, in_executor, with_own_timeout])
async def test_a_hung_thread_is_reported_once_and_delays_no_other_step(
    hang, outage, caplog, monkeypatch
):
    monkeypatch.setattr(_left_threads, "_STOPPING", 0)
    monkeypatch.setattr(_running, "_STOPPING", 0)
    monkeypatch.setattr(_left_threads, "_default_size", lambda: 1)
    store, events, served = MemoryDurable(clock=ManualClock()), [], []

    async def hangs(run):
        with suppress(TimeoutError):
            await run.step("get", hang, outage.call, timeout=BRIEF, returns=type(None))

    async def healthy(run):
        served.append(await run.step("get", asyncio.to_thread, int, returns=int))

    worker = Worker(store, limit=1, observer=events.append)
    await start(store, "hangs/1")
    async with worker.running([hangs, healthy]):
        await until(lambda: Stalled(("hangs/1",)) in events)
        await until(lambda: "has left a thread behind" in caplog.text)
        await start(store, "healthy/1")
        await until(lambda: served)
        outage.is_over.set()
        await until(lambda: Unstalled() in events)
    assert caplog.text.count("has left a thread behind that still runs after its timeout") == 1


@pytest.mark.parametrize(("size", "added"), [(None, 2), (2, 0)], ids=["default", "chosen"])
async def test_a_default_executor_grows_unless_the_application_has_chosen_its_size(size, added):
    loop, pool, is_over = asyncio.get_running_loop(), ThreadPoolExecutor(size), threading.Event()
    loop.set_default_executor(pool)
    store, before, begun = MemoryDurable(), pool._max_workers, []

    async def give_up() -> int:
        calls = [
            loop.run_in_executor(None, lambda: begun.append(1) or is_over.wait()) for _ in "ab"
        ]
        await until(lambda: len(begun) == 2)
        for call in calls:
            call.cancel()
        await asyncio.wait(calls)
        return pool._max_workers - before

    async def impatient(run):
        return await run.step("get", give_up)

    await start(store, "impatient/1")
    try:
        await Worker(store).settle([impatient])
    finally:
        is_over.set()
    assert await result(store, "impatient/1") == Finished(added)


async def test_a_call_that_a_step_leaves_on_purpose_is_not_hung(outage):
    store = MemoryDurable()

    async def subscribe() -> None:
        asyncio.get_running_loop().run_in_executor(None, outage.call)

    async def subscribes(run):
        await run.step("subscribe", subscribe, timeout=PATIENCE)

    worker = Worker(store)
    await start(store, "subscribes/1")
    await worker.settle([subscribes])
    assert outage.has_begun.is_set()
    assert left_threads_of(worker).steps == []


async def test_a_shutdown_does_not_wait_for_a_cleanup_in_an_aborting_group():
    """RUN-WORK-DRAIN: the next worker runs the cleanup."""
    store, attempts = MemoryDurable(), []

    async def release() -> None:
        attempts.append("release")
        if len(attempts) == 1:
            await asyncio.sleep(PATIENCE.total_seconds())
            attempts.append("outlasted the grace period")

    async def with_cleanup(run):
        try:
            await run.awaiting("never", bool)
        finally:
            await run.step("release", release)

    async def order(run):
        with suppress(ExceptionGroup):
            async with asyncio.TaskGroup() as group:
                group.create_task(with_cleanup(run))
                await run.step("check", int, returns=int)
                raise ValueError("out of stock")
        return "released"

    await start(store, "order/1")
    async with Worker(store, grace=timedelta(0)).running([order]):
        await until(lambda: attempts)
    assert attempts == ["release"]
    await Worker(store).settle([order])
    assert attempts == ["release", "release"]
    assert await result(store, "order/1") == Finished("released")


async def test_a_shutdown_cancels_a_step_in_a_group_only_once():
    store, seen = MemoryDurable(), []

    async def upload() -> None:
        seen.append("began")
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.05)
            seen.append("closed")

    async def order(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("upload", upload))

    await start(store, "order/1")
    async with Worker(store, grace=timedelta(0)).running([order]):
        await until(lambda: seen)
    assert seen == ["began", "closed"]


def test_a_pool_that_miscounts_its_idle_threads_gets_another_one(monkeypatch):
    monkeypatch.setattr(_left_threads, "_default_size", lambda: 1)
    is_over = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        try:
            pool.submit(is_over.wait)
            queued = pool.submit(int)
            pool._idle_semaphore.release(3)
            _left_threads._ExecutorCall("w/1", "get", None, True, pool=pool).make_up_for()
            assert queued.result(PATIENCE.total_seconds()) == 0
        finally:
            is_over.set()


async def test_a_step_may_use_a_default_executor_with_threads_of_its_own():
    class ThreadPerCall(ThreadPoolExecutor):
        def submit(self, fn, /, *args):
            future = Future()
            threading.Thread(target=lambda: future.set_result(fn(*args))).start()
            return future

    asyncio.get_running_loop().set_default_executor(ThreadPerCall())
    store = MemoryDurable()
    await start(store, "w/1")
    await Worker(store).settle(
        {"w": lambda run: run.step("a", asyncio.to_thread, int, returns=int)}
    )
    assert await result(store, "w/1") == Finished(0)


async def test_a_task_that_outlives_its_step_leaves_no_thread_of_that_step():
    store, has_ended, tasks = MemoryDurable(), asyncio.Event(), []

    async def later():
        await has_ended.wait()
        return await asyncio.to_thread(lambda: len(left_threads_of(worker).steps))

    async def spawn() -> None:
        tasks.append(asyncio.create_task(later()))

    async def collect() -> int:
        has_ended.set()
        return await tasks[0]

    async def spawns(run):
        await run.step("spawn", spawn)
        return await run.step("collect", collect)

    await start(store, "spawns/1")
    worker = Worker(store)
    await worker.settle([spawns])
    assert await result(store, "spawns/1") == Finished(0)
