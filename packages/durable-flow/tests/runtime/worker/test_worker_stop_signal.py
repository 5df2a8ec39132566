"""What the signal to stop means for the attempts that are running."""

import asyncio
import logging
import signal
import subprocess
from datetime import timedelta
from types import SimpleNamespace

import pytest
from polling import until
from stop_signals import INT, ONCE, TERM, Job, send

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, GiveUp
from durable_flow.runtime import history, start
from durable_flow.runtime.worker._shutdown import os_signals as _os_signals
from durable_flow.runtime.worker.supervision import StopRequests

ZERO = timedelta(0)


class Final(Exception):
    durable_final = True


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(_os_signals, "time", SimpleNamespace(monotonic=lambda: clock.now))
    return clock


@pytest.mark.parametrize("numbers", [(TERM, TERM), (INT, INT), (INT, TERM)])
async def test_work_one_stop_leaves_a_step_its_grace_period(clock, numbers):
    """RUN-WORK-ONE-STOP"""
    job = Job()
    async with job.running():
        for number in numbers:
            await send(number)
            clock.now += 0.3
    assert await job.outcome() == Finished(1)


def test_work_one_stop_counts_a_key_that_is_pressed_again_and_again(clock):
    """RUN-WORK-ONE-STOP: the second begins with the last signal that counted."""
    requests = StopRequests()
    counted = []
    for _ in range(7):
        counted.append(requests.count(INT))
        clock.now += 0.4
    assert counted == [True, False, False, True, False, False, True]


@pytest.mark.parametrize("is_plain", [False, True])
@pytest.mark.parametrize("retry", [ONCE, None])
async def test_work_interrupted_attempt_runs_again(caplog, is_plain, retry):
    """RUN-WORK-INTERRUPTED"""
    job = Job(OSError("secret"), is_plain=is_plain, retry=retry)
    await job.interrupt()
    assert job.was_told
    assert await job.outcome() == Finished(2)
    assert "job/1: step 'work' raised OSError after the signal to stop" in caplog.text
    assert "secret" not in caplog.text


async def test_work_interrupted_thread_that_fails_after_the_grace_period_runs_again():
    """RUN-WORK-INTERRUPTED"""
    job = Job(OSError(), is_plain=True)
    async with job.running(grace=ZERO) as worker:
        await send(TERM)
        await until(lambda: worker._loop.is_ending)
    assert await job.outcome() == Finished(2)


async def test_work_interrupted_attempt_runs_again_only_once():
    """RUN-WORK-INTERRUPTED"""
    job = Job(OSError(), OSError())
    await job.interrupt()
    await job.interrupt()
    assert not job.was_told
    assert isinstance(await job.outcome(), Failed)
    assert job.runs == 2


async def test_work_interrupted_also_if_the_subprocess_has_the_signal_first(monkeypatch):
    """RUN-WORK-INTERRUPTED"""
    monkeypatch.setattr(
        "durable_flow.runtime.worker._shutdown.interrupted_attempts._SIGNAL_DELAY", 60
    )
    job = Job(subprocess.CalledProcessError(-TERM, "convert"))
    async with job.running():
        job.go.set()
        await until(lambda: not job.errors)
        await send(TERM)
    assert await job.outcome() == Finished(2)


async def test_a_thread_is_told_if_its_subprocess_has_the_signal_first(monkeypatch):
    """RUN-WORK-INTERRUPTED"""
    monkeypatch.setattr(
        "durable_flow.runtime.worker._shutdown.interrupted_attempts._SIGNAL_DELAY", 60
    )
    job = Job(subprocess.CalledProcessError(-TERM, "convert"), is_plain=True)
    async with job.running():
        job.go.set()
        await asyncio.to_thread(job.has_answer.wait, 0.1)
        await send(TERM)
    assert job.was_told
    assert await job.outcome() == Finished(2)


async def test_a_thread_is_told_of_a_signal_that_the_loop_has_yet_to_handle():
    """RUN-WORK-INTERRUPTED"""
    job = Job(OSError(), is_plain=True)
    async with job.running():
        signal.raise_signal(TERM)
        job.go.set()
        job.has_answer.wait(0.1)  # blocks the loop
    assert job.was_told
    assert await job.outcome() == Finished(2)


@pytest.mark.parametrize("is_loop_blocked", [False, True])
async def test_a_thread_gets_its_answer_if_no_signal_comes(monkeypatch, is_loop_blocked):
    """RUN-WORK-INTERRUPTED"""
    monkeypatch.setattr(
        "durable_flow.runtime.worker._shutdown.interrupted_attempts._SIGNAL_DELAY", 0.01
    )
    monkeypatch.setattr(
        "durable_flow.runtime.worker._shutdown.interrupted_attempts._LOOP_DELAY", 0.05
    )
    job = Job(subprocess.CalledProcessError(-TERM, "convert"), is_plain=True)
    async with job.running() as worker:
        job.go.set()
        if is_loop_blocked:
            assert job.has_answer.wait(30)
        worker.drain()
    assert not job.was_told
    assert isinstance(await job.outcome(), Failed)


@pytest.mark.parametrize(
    ("error", "options"),
    [
        (GiveUp("no"), {}),
        (Final(), {}),
        (KeyError(), {}),
        (OSError(), {"failures": (OSError,)}),
        (OSError(), {"at_most_once": True, "retry": None}),
    ],
)
async def test_work_interrupted_never_holds_for_a_final_failure(error, options):
    """RUN-WORK-INTERRUPTED"""
    job = Job(error, **options)
    await job.interrupt(give_up_on=[KeyError])
    assert isinstance(await job.outcome(), Failed)
    assert job.runs == 1


async def test_work_interrupted_never_holds_without_a_signal():
    """RUN-WORK-INTERRUPTED"""
    job = Job(OSError())
    async with job.running() as worker:
        worker.drain()
    assert isinstance(await job.outcome(), Failed)


async def test_work_waits_are_named(caplog):
    """RUN-WORK-WAITS"""
    caplog.set_level(logging.INFO, "durable_core")
    await Job().interrupt()
    assert "the shutdown waits up to 30 s for job/1 (step 'work')" in caplog.text


async def test_work_waits_for_a_thread_with_a_warning(caplog, monkeypatch):
    """RUN-WORK-WAITS"""
    monkeypatch.setattr("durable_flow.runtime.worker._shutdown.running._STOPPING", 0)
    job = Job(is_plain=True)
    job.store = MemoryDurable(clock=ManualClock())
    async with job.running(grace=ZERO):
        await send(TERM)
        await until(lambda: "steps that cannot be stopped: job/1 (step 'work')" in caplog.text)
    assert await job.outcome() == Finished(1)


async def test_work_killed_in_a_shutdown_is_no_crash():
    """RUN-WORK-KILLED: the history is as a kill would leave it."""
    job = Job()
    await start(job.store, "job/1")
    delivery = await job.store.scheduler.next_delivery(ZERO)
    await job.store.scheduler.wake_at(
        delivery, await job.store.scheduler.now(), attempt=3, lapses=2
    )
    async with job.running():
        assert history.crash_count(await job.store.checkpointer.load("job/1")) is not None
        await send(TERM)
        count = history.crash_count(await job.store.checkpointer.load("job/1"))
    assert count is None
