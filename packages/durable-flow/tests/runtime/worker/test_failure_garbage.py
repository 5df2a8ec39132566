"""On both engines, the local variables of what has failed are freed without the collector."""

import asyncio
import gc
import logging
import threading
import traceback
import weakref
from contextlib import suppress
from datetime import timedelta

import pytest
from combining import in_turn

import durable_core
from durable_conformance.memory import MemoryDurable
from durable_conformance.servers._server import wait_until
from durable_core import Retry
from durable_core.errors import StepFailed
from durable_flow import runtime

ONCE = Retry(attempts=1)
images = []


class Image:
    def __init__(self) -> None:
        images.append(weakref.ref(self))


class Reporter:
    """Reads the variables of a logged exception as Sentry does, and keeps no record."""

    def __init__(self) -> None:
        self.names = set()

    def emit(self, record) -> None:
        for frame, _ in traceback.walk_tb(record.exc_info[2] if record.exc_info else None):
            self.names.update(frame.f_locals)


@pytest.fixture(autouse=True)
def reporter(monkeypatch):
    reporter = Reporter()
    # in place of all handlers, because those of pytest keep each record
    monkeypatch.setattr(logging.getLogger("durable_core"), "callHandlers", reporter.emit)
    images.clear()
    gc.disable()
    yield reporter
    gc.enable()


@pytest.fixture(params=[durable_core, runtime], ids=["core", "flow"])
def engine(request):
    return request.param


def in_thread() -> int:
    _image = Image()
    raise ValueError


def timing_out() -> int:
    _image = Image()
    raise TimeoutError


async def in_loop() -> int:
    _image = Image()
    await asyncio.sleep(0)
    raise ValueError


async def succeeding(run, step):
    await run.step("a", lambda: 1, returns=int)


async def raising(run, step):
    raise ValueError


async def failing(run, step):
    await run.step("a", step)


async def retrying(run, step):
    await run.step("a", step, retry=Retry(first=timedelta(hours=1), most=timedelta(hours=1)))


async def giving_up(run, step):
    await run.step("a", step, retry=ONCE)


async def catching(run, step):
    with suppress(ValueError, TimeoutError):
        await run.step("a", step)


async def catching_a_listed_failure(run, step):
    with suppress(StepFailed):
        await run.step("a", step, failures=(ValueError, TimeoutError))


async def sleeping_afterwards(run, step):
    await catching_a_listed_failure(run, step)
    await run.sleep("pause", timedelta(days=1))


async def raising_a_kept_error(run, step):
    try:
        await run.step("a", step)
    except Exception as error:
        last = error
    raise last


async def gathering(run, step):
    await asyncio.gather(run.step("a", step), run.step("b", step))


async def collecting(run, step):
    for keys in ("ab", "cd"):
        steps = (run.step(key, step, retry=ONCE) for key in keys)
        await asyncio.gather(*steps, return_exceptions=True)


async def settle(engine, function, step):
    async def job(run) -> None:
        _upload = Image()
        await function(run, step)

    store = MemoryDurable()
    await engine.start(store, "job/1", None)
    await engine.Worker(store).settle({"job": job})


async def wait_until_freed():
    """A thread may hold its exception for a moment after the step has ended."""
    assert images
    await asyncio.to_thread(wait_until, lambda: not any(one() for one in images), "all is free", 10)


@in_turn(
    pytest.mark.parametrize("step", [in_thread, timing_out, in_loop]),
    pytest.mark.parametrize(
        "function",
        [
            succeeding,
            raising,
            failing,
            retrying,
            giving_up,
            catching,
            catching_a_listed_failure,
            sleeping_afterwards,
            raising_a_kept_error,
            gathering,
            collecting,
        ],
    ),
)
async def test_a_turn_frees_the_variables_of_its_workflow_and_steps(engine, function, step):
    await settle(engine, function, step)
    await wait_until_freed()


async def test_a_thread_that_raises_after_its_timeout_frees_its_variables():
    def slow() -> int:
        threading.Event().wait(0.2)
        return in_thread()

    async def waiting(run, step):
        with suppress(Exception):
            await run.step("a", step, timeout=timedelta(seconds=0.05))

    await settle(runtime, waiting, slow)
    await wait_until_freed()


async def test_the_log_of_a_failure_still_has_the_variables(engine, reporter):
    await settle(engine, failing, in_loop)
    assert {"_upload", "_image"} <= reporter.names
