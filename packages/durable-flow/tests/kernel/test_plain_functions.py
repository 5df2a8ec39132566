"""A `def` workflow does what the same function does as an `async def`."""

import asyncio
import re
import threading
import time
from contextlib import asynccontextmanager, contextmanager, suppress
from datetime import timedelta

import pytest
from services import CANCELLED, HOUR, ID, Services, has_failed

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Cancelled, Finished, Worker, result, start
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.workflows import _workflow_thread

# `call(function)` awaits an async part in the one twin, and is `run.call` in the other.
PROGRAMS = {
    "finally": """
        await step("a")
        try:
            await step("b")
            await run.sleep("wait", HOUR)
        finally:
            await step("c")
            await run.sleep("cool", HOUR)
        await step("d")
    """,
    "except": """
        try:
            await step("a")
            await run.sleep("wait", HOUR)
            await step("b")
        except (ConnectionError, Cancelled):
            await step("c")
            raise
        await step("d")
    """,
    "caught cancellation": """
        with suppress(Cancelled):
            await step("a")
            await run.sleep("wait", HOUR)
            await step("b")
        await step("c")
        await run.sleep("cool", HOUR)
        await step("d")
    """,
    "retry loop": """
        for number in range(2):
            with suppress(ConnectionError):
                await step("a")
                await step("b")
                await step("c")
                break
            await run.sleep(f"pause {number}", HOUR)
        await run.sleep("wait", HOUR)
        await step("d")
    """,
    "context manager": """
        @asynccontextmanager
        async def rented():
            await step("a")
            try:
                yield
                await step("c")
            finally:
                await step("d")

        async with rented():
            await step("b")
            await run.sleep("wait", HOUR)
    """,
    "cleanup that waits for a task": """
        task = await call(begin_slowly)
        try:
            await step("a")
            try:
                await step("b")
            finally:
                await step("c")
        finally:
            await call(lambda _: task)
    """,
}
ACTIONS = "abcd"
TROUBLES = [
    None,
    *(("fails once", action) for action in ACTIONS),
    *(("fails always", action) for action in ACTIONS),
    *(("is cancelled in", action) for action in ACTIONS),
    ("is cancelled at", "a wait"),
]


@pytest.fixture
def w():
    return Services()


def twin_of(w, program, *, is_async):
    source = f"async def body(run, step, call):{program}"
    if not is_async:
        source = re.sub(r"\b(await|async) ", "", source).replace("asynccontext", "context")

    async def slowly(run):
        await run.sleep("slowly", HOUR)
        await w.step(run, "d")

    async def begin_slowly(run):
        return asyncio.create_task(slowly(run))

    names = [asynccontextmanager, contextmanager, suppress, Cancelled, begin_slowly]
    scope = {"HOUR": HOUR} | {one.__name__: one for one in names}
    exec(source, scope)

    async def asynchronous(run) -> None:
        await scope["body"](run, lambda name: w.step(run, name), lambda part: part(run))

    def plain(run: BlockingRun) -> None:
        scope["body"](run, lambda name: w.step(run, name), run.call)

    return workflow(name="main")(asynchronous if is_async else plain)


async def course_of(program, trouble, *, is_async):
    w = Services()
    match trouble:
        case "is cancelled in", action:
            w.during[action] = w.cancel_noticeably
        case "fails once" | "fails always" as how, action:
            w.down[action] = 1 if how == "fails once" else 99
    ended = await w.start(twin_of(w, program, is_async=is_async))
    if trouble == ("is cancelled at", "a wait"):
        await w.cancel()
    for _ in range(8):
        w.clock.advance(HOUR)
        ended = ended or await w.work()
    assert ended is not None
    return ended, w.tried


@pytest.mark.slow
@pytest.mark.parametrize("name", PROGRAMS)
async def test_the_twins_take_the_same_course(name):
    for trouble in TROUBLES:
        plain = await course_of(PROGRAMS[name], trouble, is_async=False)
        assert plain == await course_of(PROGRAMS[name], trouble, is_async=True), trouble


async def test_a_cancellation_waits_for_a_sleep_in_finally(w):
    w.during["b"] = w.cancel_noticeably
    await w.start(twin_of(w, PROGRAMS["finally"], is_async=False))
    assert (await w.work(), w.done) == (None, ["a", "b", "c"])
    assert (await w.work(1), w.done) == (CANCELLED, ["a", "b", "c"])


async def test_a_step_is_refused_after_an_async_part_has_dropped_the_cancellation(w):
    async def book(run):
        await asyncio.gather(w.step(run, "hotel"), return_exceptions=True)

    @workflow
    def main(run: BlockingRun) -> None:
        w.step(run, "hold")
        run.call(book)
        w.step(run, "ticket")

    w.during["hold"] = w.cancel_noticeably
    assert has_failed(await w.start(main), "has got Cancelled as a value")
    assert w.done == ["hold"]


async def test_the_function_goes_on_after_it_has_awaited_a_cancelled_task(w, monkeypatch):
    monkeypatch.setattr(_workflow_thread, "_UNWINDING", 0)

    async def abandon(run):
        task = asyncio.create_task(run.sleep("never", HOUR))
        task.cancel()
        await task

    @workflow
    def main(run: BlockingRun) -> None:
        with suppress(asyncio.CancelledError):
            run.call(abandon)
        time.sleep(0.01)
        w.step(run, "a")

    assert (await w.start(main), w.done) == (Finished(None), ["a"])


async def test_the_thread_is_no_errand_and_may_outlast_a_lease():
    @workflow
    def main(run: BlockingRun) -> None:
        time.sleep(0.05)

    store = MemoryDurable(clock=ManualClock(), lease=timedelta(milliseconds=10))
    await start(store, ID)
    await Worker(store).settle(main)
    assert await result(store, ID) == Finished(None)


async def test_reading_ahead_repeats_an_exception_that_the_earlier_engine_has_recorded(w):
    @workflow
    def main(run: BlockingRun) -> int:
        w.step(run, "a")
        for number in range(3):
            with suppress(ConnectionError):
                w.step(run, "b")
                break
            w.step(run, f"report {number}")
        run.sleep("wait", HOUR)
        return number

    raised = {"classes": ["builtins:ConnectionError"], "text": "b", "args": ["b"], "attributes": {}}
    attempt = {"kind": "ConnectionError", "message": "b", "attempt": 1, "due": None}
    caught = attempt | {"repeated": False, "cleanup": False, "at": "", "raised": raised}
    records = {"input": None, "a": "a", "again:1:b": caught, "report 0": "report 0", "b": "b"}
    holder = await w.store.checkpointer.claim(ID, HOUR, HOUR)
    for key, value in records.items():
        await w.store.checkpointer.record(holder, key, value)
    await w.store.checkpointer.release(holder)
    await w.store.scheduler.make_due(ID)
    w.functions["main"] = main
    assert (await w.work(1), w.done) == (Finished(1), [])


async def test_a_suspension_unwinds_any_number_of_cleanups_and_ends_the_thread(w, caplog):
    threads = []

    def nested(run, depth):
        try:
            return nested(run, depth - 1) if depth else run.sleep("wait", HOUR)
        finally:
            w.step(run, f"release {depth}")

    @workflow
    def main(run: BlockingRun) -> None:
        threads.append(threading.current_thread())
        nested(run, 110)

    assert (await w.start(main), w.done) == (None, [])
    await asyncio.to_thread(threads[0].join)
    assert not caplog.messages


async def test_a_thread_ends_although_the_worker_stops_while_it_unwinds(w, monkeypatch):
    monkeypatch.setattr(_workflow_thread, "_UNWINDING", 0.01)
    threads, is_unwinding, may_go_on = [], threading.Event(), threading.Event()

    @workflow
    def main(run: BlockingRun) -> None:
        threads.append(threading.current_thread())
        try:
            run.sleep("wait", HOUR)
        finally:
            is_unwinding.set()
            may_go_on.wait()
            w.step(run, "release")

    await start(w.store, ID)
    async with Worker(w.store, grace=timedelta(0)).running(main):
        await asyncio.to_thread(is_unwinding.wait)
    may_go_on.set()
    await asyncio.to_thread(threads[0].join)
    assert not w.done
