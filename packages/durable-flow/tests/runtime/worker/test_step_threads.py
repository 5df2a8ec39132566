"""A worker's own threads do for a call what `run_in_executor` does."""

import asyncio
import concurrent.futures
import gc
import subprocess
import sys
import threading
import time
import traceback
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from functools import partial

import pytest

from durable_flow.runtime._functions import step_threads
from durable_flow.runtime._functions.step_threads import StepThreads
from durable_flow.runtime._functions.threads import executor, in_thread


@pytest.fixture
async def pool(monkeypatch):
    monkeypatch.setattr(step_threads, "_LINGER", 0.01)
    with StepThreads(2, "steps") as pool:
        yield pool


@pytest.fixture
def lingering(pool, monkeypatch):
    """The threads linger until the test ends."""
    monkeypatch.setattr(step_threads, "_LINGER", 3600)
    monkeypatch.setattr(step_threads, "_LONGEST_STAY", 3600)
    yield pool
    with pool._counting:
        pool._calls.extend([None, None])
        pool._wake_a_thread()


def wait_until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.001)


def throw(error):
    raise error


async def test_calls_in_a_row_have_one_thread_and_are_submitted_once(lingering, monkeypatch):
    first = await lingering.call(threading.current_thread)
    monkeypatch.setattr(lingering, "submit", None)
    assert [await lingering.call(threading.current_thread) for _ in range(3)] == [first] * 3


@pytest.mark.parametrize("linger", [0, 0.01])
async def test_no_call_is_lost_while_threads_come_and_go(pool, monkeypatch, linger):
    monkeypatch.setattr(step_threads, "_LINGER", linger)

    async def caller():
        return [await pool.call(partial(int, number)) for number in range(100)]

    assert await asyncio.gather(*(caller() for _ in range(3))) == [list(range(100))] * 3
    pool.shutdown()
    assert (pool._serving, pool._lingering) == (0, 0)


async def test_no_thread_lingers_while_a_call_beyond_the_limit_waits(lingering):
    may_end = threading.Event()
    calls = [lingering.call(partial(may_end.wait, 60)) for _ in range(5)]
    may_end.set()
    assert await asyncio.gather(*calls) == [True] * 5


async def test_one_wakeup_serves_the_calls_that_have_ended(pool, monkeypatch):
    loop, wakeups = asyncio.get_running_loop(), []
    wake = loop.call_soon_threadsafe

    def note_wakeup(*args, **options):
        wakeups.append(args)
        return wake(*args, **options)

    monkeypatch.setattr(loop, "call_soon_threadsafe", note_wakeup)
    first = pool.call(int)
    wait_until(lambda: wakeups)
    second = pool.call(int)
    wait_until(lambda: len(pool._ended) == 2)
    assert (await first, await second, len(wakeups)) == (0, 0, 1)


@pytest.mark.parametrize(
    "kind",
    [
        ValueError,
        TimeoutError,
        SystemExit,
        asyncio.CancelledError,
        concurrent.futures.CancelledError,
        concurrent.futures.InvalidStateError,
    ],
)
async def test_an_exception_arrives_as_from_any_executor(pool, kind):
    with ThreadPoolExecutor(1) as plain:
        usual = asyncio.get_running_loop().run_in_executor(plain, throw, kind("why"))
        ours = pool.call(partial(throw, kind("why")))
        await asyncio.wait([usual, ours])
    assert type(ours.exception()) is type(usual.exception())
    assert ours.exception().args == ("why",)
    assert traceback.extract_tb(ours.exception().__traceback__)[-1].name == "throw"


async def test_a_cancelled_call_does_not_hold_up_the_others(pool):
    pool.call(int).cancel()
    wait_until(lambda: pool._ended)
    assert await pool.call(int) == 0


async def test_a_call_does_not_see_the_context_of_the_one_before(lingering):
    variable = ContextVar("variable", default="unset")
    executor.set(lingering)
    await in_thread(variable.set)("first")
    assert await in_thread(variable.get)() == "unset"


async def test_a_call_from_the_event_loop_of_a_step_ends_there(pool):
    async def inner():
        return await pool.call(int)

    assert await pool.call(lambda: asyncio.run(inner())) == 0


async def test_a_call_that_gets_no_thread_fails_and_never_runs(pool, monkeypatch):
    start, ran = threading.Thread.start, []

    def refuse(thread):
        if thread.name.startswith("steps"):
            raise RuntimeError("can't start new thread")
        start(thread)

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        with pytest.raises(RuntimeError, match="can't start"):
            await pool.call(partial(ran.append, "refused"))
    await pool.call(partial(ran.append, "next"))
    pool.shutdown()
    assert (ran, pool._serving) == (["next"], 0)


@pytest.mark.parametrize("fails", [False, True])
async def test_a_lingering_thread_keeps_nothing_of_its_call(lingering, fails):
    class Outcome(Exception):
        pass

    def function():
        if fails:
            raise Outcome
        return Outcome()

    async def step():
        await asyncio.wait([future := lingering.call(function)])
        return future.exception() or future.result()

    gc.disable()
    try:
        outcome = weakref.ref(await asyncio.create_task(step()))
        await asyncio.sleep(0)
        wait_until(lambda: outcome() is None)
    finally:
        gc.enable()


ENDLESS_CALLS = """
import asyncio, contextlib, threading
from durable_flow.runtime._functions import step_threads

step_threads._LONGEST_STAY = 0.05
has_begun = threading.Event()

async def work():
    pool = step_threads.StepThreads(2, "steps")
    with contextlib.suppress(RuntimeError):
        while True:
            await pool.call(has_begun.set)

threading.Thread(target=asyncio.run, args=[work()], daemon=True).start()
has_begun.wait()
"""


@pytest.mark.slow
def test_a_process_exits_while_a_worker_in_a_daemon_thread_has_work():
    subprocess.run([sys.executable, "-c", ENDLESS_CALLS], check=True, timeout=60)


async def test_a_thread_that_was_woken_in_vain_during_a_pause_stops_lingering():
    """Otherwise the process could not exit. A garbage collection is such a pause."""
    pool = StepThreads(2, "steps")
    interval = sys.getswitchinterval()
    await pool.call(int)
    await asyncio.sleep(step_threads._LINGER / 5)
    sys.setswitchinterval(60)  # this thread keeps the GIL
    try:
        if pool._wakeup.locked():
            pool._wakeup.release()  # as for a call that another thread then takes
        until = time.monotonic() + 2 * step_threads._LINGER
        while time.monotonic() < until:
            pass
    finally:
        sys.setswitchinterval(interval)
    await asyncio.wait_for(asyncio.to_thread(pool.shutdown), 30)


async def test_calls_that_arrive_together_each_wake_a_thread(lingering):
    await lingering.call(int)  # at first, one thread lingers for two calls
    meet = threading.Barrier(2, timeout=30).wait
    for _ in range(100):
        assert sorted(await asyncio.gather(lingering.call(meet), lingering.call(meet))) == [0, 1]


INTERRUPTED_CALLS = """
import asyncio, itertools, sys
from durable_flow.runtime._functions.step_threads import StepThreads

def interrupt_at(point):
    points = itertools.count()

    def profile(frame, event, function):
        may_handle_signal = event == "call" or (
            event == "c_return" and function.__name__ != "__enter__"
        )
        if frame.f_code.co_name == "_submit_first":  # the thread has stopped lingering
            sys.setprofile(None)
        elif may_handle_signal and next(points) == point:
            raise KeyboardInterrupt

    sys.setprofile(profile)

async def main():
    for point in itertools.count():
        pool = StepThreads(2, "steps")
        await pool.call(int)
        try:
            interrupt_at(point)
            last = pool.call(int)
            sys.setprofile(None)
        except KeyboardInterrupt:
            assert await pool.call(str) == ""
        else:
            await last
            return point

assert asyncio.run(main()) > 1
"""


def test_a_process_exits_wherever_ctrl_c_interrupts_the_call_of_a_lingering_thread():
    subprocess.run([sys.executable, "-c", INTERRUPTED_CALLS], check=True, timeout=60)
