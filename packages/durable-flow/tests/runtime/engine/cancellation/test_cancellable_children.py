"""A child with `cancellable=True` is cancelled with the task that awaits it, and only then."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest
from combining import in_turn
from timed_world import CACHES, W, World, in_virtual_time, now, race, seconds, take, until

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import replay
from durable_core import Cancelled, Failed, Finished, GiveUp, StepFailed
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Worker, cancel, signal, start, status
from durable_flow.runtime.execution import ALIVE, BUDGET, resume
from durable_flow.waiting import result_of


class Trip(World):
    """A hotel confirms after 20 seconds. `log` has what hotels did, and `at` when they last did."""

    def __init__(self, monkeypatch, latency=0.0):
        super().__init__(monkeypatch, latency)
        self.log, self.at, self.attempts = [], {}, 0

    async def note(self, what) -> None:
        self.log.append(what)
        self.at[what] = now()

    async def pay(self) -> None:
        """Raises the first time."""
        await take(1)
        self.attempts += 1
        if self.attempts == 1:
            raise ConnectionError

    async def hotel(self, run):
        try:
            await run.sleep("check", seconds(20))
            await run.step("confirm", self.note, "confirm")
        except Cancelled:
            await run.step("release", self.note, "release")
            raise
        return "booked"

    @asynccontextmanager
    async def running(self, body, **options):
        await start(self.store, W)
        worker = Worker(self.store, grace=seconds(0), **options)
        async with worker.running({"w": body, "hotel": self.hotel, "flight": sold_out}):
            yield self.store


async def sold_out(run):
    await run.sleep("search", seconds(2))
    raise GiveUp("sold out")


def book(run):
    return run.child("hotel", "hotel/1", returns=str, cancellable=True)


async def lose_race(run):
    await race(book(run), run.sleep("patience", seconds(2)))


async def fail_group(run):
    with suppress(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.child("flight", "flight/1", returns=str))
            group.create_task(book(run))


async def decline() -> None:
    await take(2)
    raise ConnectionError


async def catch_step(run):
    with suppress(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("pay", decline))
            group.create_task(book(run))


async def time_out(run):
    with suppress(TimeoutError):
        async with asyncio.timeout(2):
            await asyncio.gather(book(run), run.step("pack", take, 5))


DROPS = [lose_race, fail_group, catch_step, time_out]


@pytest.mark.parametrize("then", ["step", "sleep"])
@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("drop", DROPS))
@in_virtual_time
async def test_a_child_is_cancelled_with_its_task(monkeypatch, caplog, drop, then, cache):
    """RUN-CHILD-CANCELLABLE"""
    trip = Trip(monkeypatch, latency=0.01)

    async def body(run):
        await drop(run)
        await (run.step("rest", take, 30) if then == "step" else run.sleep("rest", seconds(30)))

    async with trip.running(body, cache=cache) as store:
        assert await trip.result() == Finished(None)
    assert trip.log == ["release"]
    assert trip.at["release"] < 4
    assert "cancellable=" not in caplog.text
    assert await replay(store, W, body)


@pytest.mark.parametrize(("count", "at_once"), [(3, 2), (51, 2), (51, 1)])
@in_virtual_time
async def test_children_are_cancelled_with_their_task(monkeypatch, count, at_once):
    """RUN-CHILD-CANCELLABLE: also through groups, and no further one starts."""
    trip = Trip(monkeypatch)

    async def body(run):
        options = {"returns": str, "at_once": at_once, "cancellable": True}
        booking = run.children("hotel", "hotel", range(count), **options)
        await race(booking, run.sleep("patience", seconds(2)))
        await run.sleep("rest", seconds(30))

    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert trip.log == ["release"] * at_once


@pytest.mark.parametrize("cache", CACHES)
@in_virtual_time
async def test_the_call_can_be_made_again_to_wait_for_the_cleanup(monkeypatch, cache):
    """RUN-CHILD-CANCELLABLE"""
    trip = Trip(monkeypatch)

    async def body(run):
        await fail_group(run)
        try:
            await book(run)
        except StepFailed as failed:
            await run.step("hostel", trip.note, "hostel")
            return failed.kind

    async with trip.running(body, cache=cache):
        assert await trip.result() == Finished("Cancelled")
    assert trip.log == ["release", "hostel"]


@in_turn(
    pytest.mark.parametrize("cache", CACHES),
    pytest.mark.parametrize("how", ["group", "finally", "own error"]),
)
@in_virtual_time
async def test_a_failure_that_is_retried_cancels_no_child(monkeypatch, how, cache):
    """RUN-CHILD-CANCELLABLE"""
    trip = Trip(monkeypatch, latency=0.01)

    async def slow_to_stop() -> None:
        try:
            await take(3)
        finally:
            await take(2)

    async def body(run):
        if how == "finally":
            hotel = asyncio.create_task(book(run))
            try:
                await run.step("pay", trip.pay)
                return await hotel
            finally:
                hotel.cancel()
                await asyncio.sleep(0.3)
        async with asyncio.TaskGroup() as group:
            hotel = group.create_task(book(run))
            group.create_task(run.step("pack", slow_to_stop))
            await (trip.pay() if how == "own error" else run.step("pay", trip.pay))
        return hotel.result()

    async with trip.running(body, cache=cache):
        assert await trip.result() == Finished("booked")
    assert trip.log == ["confirm"]


@in_virtual_time
async def test_a_loop_that_repeats_a_failed_group_keeps_its_child(monkeypatch):
    """RUN-CHILD-CANCELLABLE"""
    trip = Trip(monkeypatch)

    async def body(run):
        while True:
            with suppress(ExceptionGroup):
                async with asyncio.TaskGroup() as group:
                    group.create_task(run.step("pay", trip.pay))
                    hotel = group.create_task(book(run))
                return hotel.result()

    async with trip.running(body):
        assert await trip.result() == Finished("booked")


@in_virtual_time
async def test_a_later_failure_does_not_keep_the_child(monkeypatch):
    """RUN-CHILD-CANCELLABLE"""
    trip = Trip(monkeypatch)

    async def refuse() -> None:
        raise ConnectionError

    async def body(run):
        await lose_race(run)
        await run.step("hostel", refuse)

    async with trip.running(body):
        await until(2.4)
    assert trip.log == ["release"]


@pytest.mark.parametrize("how", ["group", "race"])
@in_virtual_time
async def test_a_permanent_failure_cancels_the_child_whose_task_it_has_cancelled(monkeypatch, how):
    """RUN-CHILD-CANCELLABLE"""
    trip = Trip(monkeypatch)

    async def body(run):
        flight = run.child("flight", "flight/1", returns=str)
        if how == "race":
            return await race(flight, book(run))
        async with asyncio.TaskGroup() as group:
            group.create_task(flight)
            group.create_task(book(run))

    async with trip.running(body):
        assert isinstance(await trip.result(), Failed)
        await until(30)
    assert trip.log == ["release"]


@pytest.mark.parametrize("cache", CACHES)
@in_virtual_time
async def test_a_suspension_and_a_shutdown_cancel_no_child(monkeypatch, cache):
    """RUN-CHILD-CANCELLABLE: both run the `finally` of the race."""
    trip = Trip(monkeypatch)

    async def other(run):
        await run.step("pack", take, 5)
        await run.sleep("patience", seconds(60))

    async def body(run):
        return await race(book(run), other(run))

    for moment in (2, 10):  # in the step, and while it waits
        async with trip.running(body, cache=cache):
            await until(moment)
    async with trip.running(body, cache=cache):
        assert await trip.result() == Finished("booked")
    assert trip.log == ["confirm"]


@pytest.mark.parametrize("moment", [2 + tenth / 10 for tenth in range(12)])
@pytest.mark.parametrize("is_signalled", [False, True])
@in_virtual_time
async def test_a_worker_may_stop_at_any_point(monkeypatch, moment, is_signalled):
    """RUN-CHILD-CANCELLABLE: also in the middle of the child's start."""
    trip = Trip(monkeypatch, latency=0.1)

    async def body(run):
        await race(book(run), run.awaiting("stop", bool))
        await run.step("rest", take, 30)

    await start(trip.store, W)
    if is_signalled:
        await signal(trip.store, W, "stop", True)
        await until(1.9)
    async with trip.running(body) as store:
        await until(1.95)
        await signal(store, W, "stop", True)
        await until(moment)
    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert "confirm" not in trip.log
    assert trip.at.get("release", 0) < 10


@in_virtual_time
async def test_a_shield_keeps_the_child(monkeypatch):
    trip = Trip(monkeypatch)

    async def body(run):
        async def shielded():
            return await asyncio.shield(hotel)

        hotel = asyncio.create_task(book(run))
        await race(shielded(), run.sleep("patience", seconds(2)))
        return await hotel

    async with trip.running(body):
        assert await trip.result() == Finished("booked")


@pytest.mark.parametrize("many", [False, True])
async def test_a_plain_workflow_cancels_a_child_with_its_task(many):
    """The race is in `run.call`. The plain calls take the option too."""
    store = MemoryDurable(clock=ManualClock())
    options = {"returns": str, "cancellable": True}

    async def hotel(run):
        if await run.input(str) == "full":
            await signal(store, "trip/1", "stop", True)
            await run.awaiting("never", bool)
        return "booked"

    async def lose(run):
        if many:
            booking = run.children("full", "hotel", ["full"], **options)
        else:
            booking = run.child("full", f"{run.child_id('hotel', 'full')}/0", "full", **options)
        await race(booking, run.awaiting("stop", bool))
        return await result_of(run, "ended", f"{run.child_id('hotel', 'full')}/0", str)

    @workflow
    def trip(run: BlockingRun) -> list[str]:
        reason = run.call(lose).reason
        one = run.child("one", "hotel/1", "free", **options)
        return [reason, one, *run.children("more", "hotel", ["free"], **options)]

    await trip.start(store, 1)
    async with Worker(store).running({"trip": trip, "hotel": hotel}):
        ended = await trip.result(store, 1, wait=seconds(30))
    assert ended == Finished(["the task that awaited it was cancelled", "booked", "booked"])


@in_virtual_time
async def test_an_option_that_is_no_bool_is_refused(monkeypatch):
    trip = Trip(monkeypatch)

    async def body(run):
        with pytest.raises(TypeError, match="'hotel' was given cancellable='no'"):
            await run.child("hotel", "hotel/1", returns=str, cancellable="no")
        with pytest.raises(TypeError, match="'hotel' was given cancellable=1"):
            await run.children("hotel", "hotel", [1], returns=str, cancellable=1)

    async with trip.running(body):
        assert await trip.result() == Finished(None)


@in_virtual_time
async def test_the_cleanup_of_another_cancelled_task_does_not_delay_it(monkeypatch):
    """RUN-CHILD-CANCELLABLE: `CancelledError` causes no retry."""
    trip = Trip(monkeypatch)

    async def rent(run):
        try:
            await run.awaiting("rented", bool)
        finally:
            await run.step("return", take, 30)

    async def body(run):
        await race(book(run), rent(run), run.step("patience", take, 2))

    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert trip.log == ["release"]
    assert trip.at["release"] < 4


@in_virtual_time
async def test_a_failure_under_resume_cancels_no_child(monkeypatch):
    """RUN-CHILD-CANCELLABLE: its caller may try again."""
    store = Trip(monkeypatch).store

    async def body(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(book(run))
            group.create_task(run.step("pay", decline))

    holder = await store.checkpointer.claim(W, BUDGET, ALIVE)
    with pytest.raises(ExceptionGroup):
        await resume(store.checkpointer, holder, body, durable=store)
    assert list(await store.checkpointer.load("hotel/1")) == ["parent:", "input"]


@in_virtual_time
async def test_a_call_that_is_cancelled_before_it_began_leaves_no_child(monkeypatch):
    """RUN-CHILD-CANCELLABLE"""
    trip = Trip(monkeypatch)

    async def body(run):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(run.awaiting("paid", bool))
                group.create_task(book(run))
        finally:
            await run.sleep("grace", seconds(5))

    await start(trip.store, W)
    await cancel(trip.store, W)
    async with trip.running(body):
        assert (await trip.result()).cancelled
    assert await status(trip.store, "hotel/1") is None
