"""Threads that use the CPU, and the start of a thread, leave the event loop its share."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import timedelta
from itertools import count

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_core.backend.threads import submit_in_background
from durable_flow.runtime import Worker, result, start_many
from durable_flow.runtime._functions import pacing
from durable_flow.runtime.execution import step_executor

SOON = timedelta(seconds=60)


async def run_all(function, number):
    async def job(run):
        await run.step("run", function)

    store = MemoryDurable()
    workflows = [f"job/{key}" for key in range(number)]
    await start_many(store, dict.fromkeys(workflows))
    async with Worker(store).running({"job": job}):
        for workflow in workflows:
            assert await result(store, workflow, wait=SOON) == Finished(None)


@pytest.mark.parametrize("is_supplied", [False, True])
async def test_the_event_loop_starts_no_thread(monkeypatch, is_supplied) -> None:
    """RUN-WORK-PACED: and steps that only wait all run concurrently."""
    starters = []
    start = threading.Thread.start

    def note_starter(thread):
        starters.append(threading.get_ident())
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", note_starter)
    all_run = threading.Barrier(20, timeout=60)

    def wait() -> None:
        all_run.wait()
        assert not threading.current_thread().daemon

    with ExitStack() as stack:
        if is_supplied:
            stack.enter_context(step_executor(stack.enter_context(ThreadPoolExecutor(20))))
        await run_all(wait, 20)
    assert len(starters) >= 20
    assert threading.get_ident() not in starters


@pytest.fixture
def probes(monkeypatch):
    """Makes each probe find the event loop delayed, and counts them."""
    delays = []

    def delay_since(_clocks, _earlier):
        delays.append(pacing._CROWDED)
        return delays[-1]

    monkeypatch.setattr(pacing._Clocks, "delay_since", delay_since)
    return delays


async def test_steps_wait_while_threads_delay_the_event_loop(probes, monkeypatch) -> None:
    """RUN-WORK-PACED"""
    monkeypatch.setattr(pacing, "_LEAST_PATIENCE", 3600)
    begun, may_end = [], threading.Event()

    def work() -> None:
        begun.append(1)
        may_end.wait(60)

    running = asyncio.create_task(run_all(work, 12))
    while len(begun) < 12:
        if len(probes) >= 20 and len(begun) >= pacing._ALWAYS:
            break
        await asyncio.sleep(0.001)
    while_delayed = len(begun)
    may_end.set()
    await running
    assert (while_delayed, len(begun)) == (pacing._ALWAYS, 12)


async def test_steps_follow_one_that_has_used_little_cpu(probes, monkeypatch) -> None:
    """Three steps stand for those that compute. The fourth ends, and four more run together."""
    monkeypatch.setattr(pacing, "_LEAST_PATIENCE", 3600)
    monkeypatch.setattr(pacing, "_LIGHT", 3600)
    numbers, all_run = count(1), threading.Barrier(7, timeout=60)

    def work() -> None:
        if next(numbers) != pacing._ALWAYS:
            all_run.wait()
            return
        while len(probes) < 20:
            time.sleep(0.001)

    await run_all(work, 8)


@pytest.mark.parametrize(
    ("cpu_time", "delay", "followers"),
    [
        (0, pacing._CROWDED, pacing._PORTION),
        (pacing._LIGHT, pacing._CROWDED, 0),
        (0, pacing._OVERCROWDED, 0),
    ],
)
async def test_only_a_light_step_has_followers_and_only_up_to_a_delay(cpu_time, delay, followers):
    pacer = pacing.Pacer()
    pacer._delays.append(delay)
    pacer.note_cpu_time(cpu_time)
    assert [pacer._count_admissible(0), pacer._count_admissible(0)] == [followers, 0]


@pytest.mark.parametrize("is_in_the_burst", [False, True])
async def test_more_steps_begin_together_after_a_light_one_of_their_burst(is_in_the_burst):
    pacer = pacing.Pacer()
    pacer.note_cpu_time(0)
    await pacer.admit("first")
    if is_in_the_burst:
        pacer.note_cpu_time(0)
    pacer._delays.append(0)
    expected = pacing._AFTER_LIGHT_STEP - 1 if is_in_the_burst else pacing._PORTION
    assert pacer._count_admissible(0) == expected


async def test_no_step_waits_for_ever(probes, monkeypatch) -> None:
    monkeypatch.setattr(pacing, "_LEAST_PATIENCE", 0.01)
    monkeypatch.setattr(pacing, "_PATIENCE_PER_DELAY", 0)
    all_run = threading.Barrier(8, timeout=60)

    def wait() -> None:
        all_run.wait()

    await run_all(wait, 8)


@pytest.mark.slow
async def test_a_burst_of_steps_that_use_the_cpu_does_not_all_begin(monkeypatch) -> None:
    """Each computes until the worker has probed so often that all would have begun."""
    monkeypatch.setattr(pacing, "_LEAST_PATIENCE", 3600)
    numbers, is_over = count(1), threading.Event()
    begun, at_the_end = [], []
    count_admissible = pacing.Pacer._count_admissible

    def probe(pacer, since_last):
        if len(begun) < len(pacer._running):  # a busy machine has yet to start their threads
            return 0
        if next(numbers) == 30:
            at_the_end.append(len(begun))
            is_over.set()
        return count_admissible(pacer, since_last)

    def compute() -> None:
        begun.append(1)
        if len(begun) == 50:
            is_over.set()
        while not is_over.is_set():
            sum(range(1000))

    monkeypatch.setattr(pacing.Pacer, "_count_admissible", probe)
    await run_all(compute, 50)
    assert at_the_end
    assert at_the_end[0] < 50


def test_an_executor_that_refuses_a_call_fails_its_future() -> None:
    with ThreadPoolExecutor() as pool:
        pass
    with pytest.raises(RuntimeError, match="after shutdown"):
        submit_in_background(lambda: pool.submit(int)).result(60)
