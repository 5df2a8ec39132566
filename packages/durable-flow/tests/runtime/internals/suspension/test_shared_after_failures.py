"""What is kept of a failed step says nothing about who else uses a queue, a lock or an event."""

import asyncio
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from functools import partial
from types import SimpleNamespace

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Retry, StepFailed
from durable_flow.runtime import Worker, start
from durable_flow.runtime._introspection import heap


class Declined(Exception):
    pass


async def decline(holder) -> None:
    raise Declined(holder)


def decline_in_a_thread(holder) -> None:
    raise Declined


async def succeed() -> None:
    pass


async def declared(run, holder, function=decline):
    with suppress(StepFailed):
        await run.step("charge", function, holder, failures=(Declined,))


async def in_a_thread(run, holder):
    await declared(run, holder, decline_in_a_thread)


async def last_attempt(run, holder):
    with suppress(StepFailed):
        await run.step("charge", decline, holder, retry=Retry(attempts=1))


async def caught(run, holder):
    with suppress(Declined):
        await run.step("charge", decline, holder)
    await run.step("note", succeed)


async def in_background(run, holder):
    await run.step("charge", decline, holder)


async def in_except(run, holder):
    try:
        await run.step("charge", decline, None, failures=(Declined,))
    except StepFailed:
        await run.step("note", decline, holder)


async def in_each(run, holder):
    async def charge(_) -> None:
        await decline(holder)

    await run.each("charge", charge, range(3), failures=(Declined,), return_failures=True)


async def timed_out(run, holder):
    async def hang(_) -> None:
        await asyncio.Event().wait()

    timeout = timedelta(milliseconds=1)
    with suppress(StepFailed):
        await run.step("charge", hang, holder, timeout=timeout, failures=(TimeoutError,))


def at_queue():
    return asyncio.Queue().get


def at_event():
    return asyncio.Event().wait


def at_semaphore():
    return asyncio.Semaphore(0).acquire


@asynccontextmanager
async def working(body):
    store = MemoryDurable()
    await start(store, "w/1")
    async with asyncio.timeout(30), Worker(store, grace=timedelta(0)).running({"w": body}):
        yield


async def beside_a_failure(failing, make_wait, ended, run):
    holder = SimpleNamespace(wait=make_wait())
    tasks = [asyncio.create_task(failing(run, holder)), asyncio.create_task(holder.wait())]
    try:
        await run.awaiting("approved", bool)
    finally:
        ended.set()
        for task in tasks:
            task.cancel()


@pytest.fixture
def searched(monkeypatch):
    """Is set once a pass takes an object for shared, and so searches the heap."""
    event = asyncio.Event()
    search = heap.gc.get_referrers
    monkeypatch.setattr(heap.gc, "get_referrers", lambda *targets: event.set() or search(*targets))
    for name, value in vars(heap.Heap()).items():
        monkeypatch.setattr(heap.HEAP, name, value)
    return event


async def suspends_before_a_search(failing, make_wait, searched):
    ended = asyncio.Event()
    async with working(partial(beside_a_failure, failing, make_wait, ended)):
        waits = [asyncio.create_task(event.wait()) for event in (ended, searched)]
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        for wait in waits:
            wait.cancel()
        return not searched.is_set()


FAILURES = [declared, last_attempt, caught, in_background, in_except, in_each]


@pytest.mark.parametrize(
    ("failing", "make_wait"),
    [*((one, at_queue) for one in FAILURES), (declared, at_event), (declared, at_semaphore)],
)
async def test_a_failed_step_does_not_make_a_queue_look_shared(failing, make_wait, searched):
    """RUN-SUSPEND-REPORTS"""
    assert await suspends_before_a_search(failing, make_wait, searched)


@pytest.mark.parametrize("failing", [in_a_thread, timed_out])
async def test_a_brief_reference_to_a_step_does_not_make_a_queue_look_shared(failing):
    """RUN-SUSPEND-REPORTS: the pass may search the heap, but does not wait for a lease duration."""
    ended = asyncio.Event()
    async with working(partial(beside_a_failure, failing, at_queue, ended)):
        assert await ended.wait()


@pytest.mark.parametrize("failing", [declared, in_background])
async def test_twin_a_queue_of_the_application_stays_shared(failing, searched):
    """RUN-SUSPEND-REPORTS"""
    application = SimpleNamespace(queue=asyncio.Queue())
    assert not await suspends_before_a_search(failing, lambda: application.queue.get, searched)
