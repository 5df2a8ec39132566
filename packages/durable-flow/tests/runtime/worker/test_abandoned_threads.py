"""A thread that has outlived its attempt stops at `checkpoint` or `raise_if_cancelled`."""

import asyncio
import threading
from contextlib import suppress
from datetime import timedelta
from functools import partial

import pytest
from polling import until

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry
from durable_flow.runtime import (
    Worker,
    cancel,
    checkpoint,
    last_checkpoint,
    raise_if_cancelled,
    result,
    start,
)

PATIENCE = timedelta(seconds=60)
TWICE = Retry(attempts=2, first=timedelta(milliseconds=1))


class Work:
    """Hangs in a thread until `resume`, and then makes its check."""

    def __init__(self, check):
        self.check = check
        self.has_begun = False
        self.may_resume = threading.Event()
        self.outcome = None

    def __call__(self):
        self.has_begun = True
        self.may_resume.wait()
        try:
            self.check()
            self.outcome = "went on"
        except asyncio.CancelledError:
            self.outcome = "stopped"

    async def begin(self):
        thread = asyncio.create_task(asyncio.to_thread(self))
        await until(lambda: self.has_begun)
        return thread

    async def resume(self):
        self.may_resume.set()
        await until(lambda: self.outcome)
        return self.outcome


@pytest.fixture(params=[raise_if_cancelled, partial(checkpoint, 7)], ids=["check", "checkpoint"])
def work(request):
    work = Work(request.param)
    yield work
    work.may_resume.set()


async def run_step(step, store=None, **options):
    store = store or MemoryDurable()
    await start(store, "w/1", None)
    async with Worker(store).running({"w": lambda run: run.step("step", step, **options)}):
        return await result(store, "w/1", wait=PATIENCE)


async def timeout_of_step(thread, monkeypatch):
    kind = type(asyncio.get_running_loop())
    real_time = kind.time
    monkeypatch.setattr(kind, "time", lambda loop: real_time(loop) + 20)
    await thread


async def own_timeout(thread, _):
    async with asyncio.timeout(0):
        await thread


async def failure_in_group(thread, _):
    async def wait():
        await thread

    async with asyncio.TaskGroup() as group:
        group.create_task(wait())
        await asyncio.sleep(0)
        raise ConnectionError


@pytest.mark.parametrize("fail", [timeout_of_step, own_timeout, failure_in_group])
async def test_it_stops_beside_the_retry_and_leaves_its_checkpoint(work, fail, monkeypatch):
    async def step() -> tuple[str, int]:
        if not work.has_begun:
            await fail(await work.begin(), monkeypatch)
        await checkpoint(1)
        return await work.resume(), last_checkpoint(int)

    ended = await run_step(step, retry=TWICE, timeout=timedelta(seconds=20))
    assert ended == Finished(["stopped", 1])


@pytest.mark.slow
@pytest.mark.parametrize(("is_shielded", "outcome"), [(False, "stopped"), (True, "went on")])
async def test_it_stops_after_a_cancellation_unless_it_is_shielded(work, is_shielded, outcome):
    store = MemoryDurable()

    async def step() -> None:
        thread = await work.begin()
        await asyncio.gather(
            asyncio.shield(thread) if is_shielded else thread, cancel(store, "w/1")
        )

    assert (await run_step(step, store, cancellable=True)).cancelled
    assert await work.resume() == outcome
    await asyncio.to_thread(work.check)  # a later call in the same thread


@pytest.mark.parametrize(
    ("call", "outcome"),
    [(raise_if_cancelled, "stopped"), (partial(checkpoint, 7), "stopped"), (int, "went on")],
)
async def test_only_a_thread_that_makes_neither_call_is_sure_to_finish(call, outcome, monkeypatch):
    work = Work(call)

    async def step() -> str:
        if not work.has_begun:
            try:
                await timeout_of_step(asyncio.shield(await work.begin()), monkeypatch)
            finally:
                await work.resume()  # while the attempt is ending
        return work.outcome

    assert await run_step(step, retry=TWICE, timeout=timedelta(seconds=20)) == Finished(outcome)


async def test_twin_it_goes_on_if_its_step_has_succeeded_without_it(work):
    async def step() -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(await work.begin(), 0)

    assert await run_step(step) == Finished(None)
    assert await work.resume() == "went on"


async def test_twin_a_step_that_waits_for_its_thread_keeps_the_last_checkpoint(monkeypatch):
    work = Work(partial(checkpoint, 7))

    async def step() -> int:
        if not work.has_begun:
            try:
                await timeout_of_step(await work.begin(), monkeypatch)
            finally:
                await work.resume()
        return last_checkpoint(int, 0)

    assert await run_step(step, retry=TWICE, timeout=timedelta(seconds=20)) == Finished(7)
