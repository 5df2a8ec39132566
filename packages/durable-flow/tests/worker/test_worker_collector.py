"""A busy worker command makes garbage collections rare, and leaves the collector as it was."""

import asyncio
import gc
import os
import subprocess
import sys
import weakref
from contextlib import asynccontextmanager

import pytest

from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Worker, start_many
from durable_flow.runtime.worker._processes import collector as _collector
from durable_flow.runtime.worker._processes.collector import _BUSY, _DEFAULT, _RAISED
from durable_flow.worker import _serving


class Cycle:
    def __init__(self):
        self.itself = self


@pytest.fixture(autouse=True)
def default_thresholds(monkeypatch):
    monkeypatch.setattr(_collector, "_TICK", 0)
    monkeypatch.setattr(_collector, "_RAISED_FOR", 3600)
    before = gc.get_threshold()
    gc.set_threshold(*_DEFAULT)
    yield
    gc.set_threshold(*before)


async def as_command(worker, workflows):
    await _serving._work(worker, workflows, None)


async def some_turns_of_the_loop():
    for _ in range(20):
        await asyncio.sleep(0)


@asynccontextmanager
async def running_steps(count, work=as_command):
    all_run, may_end = asyncio.Barrier(count + 1), asyncio.Event()

    async def wait() -> None:
        await all_run.wait()
        await may_end.wait()

    async def job(run):
        await run.step("wait", wait)

    store = MemoryDurable()
    await start_many(store, {f"job/{key}": None for key in range(count)})
    worker = Worker(store)
    working = asyncio.create_task(work(worker, {"job": job}))
    await all_run.wait()
    await some_turns_of_the_loop()
    try:
        yield
    finally:
        may_end.set()
        worker.drain()
        await working


@pytest.mark.parametrize(
    ("count", "work", "expected"),
    [
        (_BUSY, as_command, _RAISED),
        (_BUSY - 1, as_command, _DEFAULT[0]),
        (_BUSY, Worker.run, _DEFAULT[0]),
    ],
)
async def test_only_a_busy_command_raises_the_threshold(count, work, expected):
    async with running_steps(count, work):
        meanwhile = gc.get_threshold()[0]
    assert (meanwhile, gc.get_threshold()[0]) == (expected, _DEFAULT[0])


@pytest.mark.parametrize("chosen", [(0,), (701,), (50_000,), (_DEFAULT[0], 20)])
async def test_thresholds_that_the_application_has_set_stay(chosen):
    gc.set_threshold(*chosen)
    before = gc.get_threshold()
    async with running_steps(_BUSY):
        assert gc.get_threshold() == before
    assert gc.get_threshold() == before


@pytest.mark.parametrize("chosen", [9000, 50_000])
async def test_a_threshold_that_the_application_sets_meanwhile_stays(chosen):
    async with running_steps(_BUSY):
        gc.set_threshold(chosen)
    assert gc.get_threshold()[0] == chosen


async def test_a_raised_threshold_that_a_step_has_saved_and_sets_later_does_not_stay():
    async with running_steps(1):
        gc.set_threshold(_RAISED)
        await some_turns_of_the_loop()
        assert gc.get_threshold() == _DEFAULT


async def until_raised():
    for _ in range(20):
        if gc.get_threshold()[0] == _RAISED:
            return
        await asyncio.sleep(0)
    pytest.fail("the threshold is not raised")


def leave_cycles():
    return [weakref.ref(Cycle()) for _ in range(2 * _DEFAULT[0])]


async def test_a_worker_that_stays_busy_still_frees_cycles(monkeypatch):
    monkeypatch.setattr(_collector, "_RAISED_FOR", 0)
    async with running_steps(_BUSY):
        await until_raised()
        gc.collect(0)
        cycles = leave_cycles()
        assert cycles[0]() is not None
        await some_turns_of_the_loop()
        assert cycles[0]() is None


async def test_the_threshold_is_not_raised_while_steps_leave_cycles(monkeypatch):
    monkeypatch.setattr(_collector, "_RAISED_FOR", 0)
    async with running_steps(_BUSY):
        thresholds = []
        for _ in range(12):
            leave_cycles()
            await asyncio.sleep(0)
            thresholds.append(gc.get_threshold())
        assert set(thresholds[4:]) == {_DEFAULT}
        await until_raised()


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no os.fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
async def test_a_forked_process_has_the_default_threshold():
    async with running_steps(_BUSY):
        if (pid := os.fork()) == 0:
            os._exit(gc.get_threshold()[0] != _DEFAULT[0])
        assert await asyncio.to_thread(os.waitpid, pid, 0) == (pid, 0)


def test_the_defaults_of_this_python_are_known():
    command = [sys.executable, "-S", "-c", "import gc; print(gc.get_threshold())"]
    assert subprocess.check_output(command, text=True).strip() == str(_DEFAULT)
