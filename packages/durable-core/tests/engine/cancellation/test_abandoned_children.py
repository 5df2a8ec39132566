"""A child without `cancellable=True` goes on when its task is cancelled, and the worker says so."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest
from timed_world import CACHES, W, World, in_virtual_time, line_marked, race, seconds, take, until

from durable_core import (
    Again,
    Cancelled,
    Failed,
    Finished,
    GiveUp,
    Worker,
    cancel,
    start,
)
from durable_flow.waiting import result_of


class Trip(World):
    """A hotel confirms after 20 seconds, and a flight fails after 2."""

    def __init__(self, monkeypatch):
        super().__init__(monkeypatch, latency=0.01)
        self.log = []

    async def note(self, what) -> None:
        self.log.append(what)

    async def hotel(self, run):
        try:
            await run.sleep("check", seconds(20))
            await run.step("confirm", self.note, "confirm")
        except Cancelled:
            await run.step("release", self.note, "release")
            raise
        return "booked"

    async def flight(self, run):
        await run.sleep("search", seconds(2))
        raise GiveUp("sold out")

    @asynccontextmanager
    async def running(self, body, **options):
        await start(self.store, W)
        worker = Worker(self.store, grace=seconds(0), **options)
        async with worker.running({"w": body, "hotel": self.hotel, "flight": self.flight}):
            yield self.store


def warnings_in(caplog):
    return [message for message in caplog.messages if "cancellable=True" in message]


def book(run):
    return run.child("hotel", "hotel/1", returns=str)


async def lose_race(run):
    hotel = asyncio.create_task(book(run))  # lose_race
    await run.sleep("patience", seconds(2))
    hotel.cancel()


async def book_both(run):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.child("flight", "flight/1", returns=str))
        group.create_task(book(run))  # fail_group


async def fail_group(run):
    with suppress(ExceptionGroup):
        await book_both(run)


async def time_out(run):
    with suppress(TimeoutError):
        async with asyncio.timeout(2):
            await book(run)  # time_out


async def time_out_many(run):
    with suppress(TimeoutError):
        async with asyncio.timeout(2):
            await run.children("hotel", "hotel", range(3), returns=str)  # time_out_many


DROPS = [lose_race, fail_group, time_out, time_out_many]


@pytest.mark.parametrize("cache", CACHES)
@pytest.mark.parametrize("then", ["step", "sleep"])
@pytest.mark.parametrize("drop", DROPS)
@in_virtual_time
async def test_an_abandoned_child_is_logged(monkeypatch, caplog, drop, then, cache):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)

    async def body(run):
        await drop(run)
        await (run.step("rest", take, 30) if then == "step" else run.sleep("rest", seconds(30)))

    async with trip.running(body, cache=cache):
        assert await trip.result() == Finished(None)
    assert set(trip.log) == {"confirm"}
    (warning,) = warnings_in(caplog)
    assert warning.startswith(f"{W}: the child 'hotel")
    assert line_marked(__file__, drop.__name__) in warning


@in_virtual_time
async def test_a_child_that_outlasts_a_permanent_failure_is_logged(monkeypatch, caplog):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)
    async with trip.running(book_both):
        assert isinstance(await trip.result(), Failed)
        await until(30)
    assert trip.log == ["confirm"]
    assert len(warnings_in(caplog)) == 1


@in_virtual_time
async def test_a_loop_with_again_is_logged_once(monkeypatch, caplog):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)

    async def body(run):
        number = await run.input(object) or 0
        hotel = run.child("hotel", f"hotel/{number}", returns=str)
        await race(hotel, run.sleep("patience", seconds(2)))
        await run.sleep("rest", seconds(2))
        return Again(number + 1) if number < 2 else await run.awaiting("never", bool)

    async with trip.running(body):
        await until(15)
    assert len(warnings_in(caplog)) == 1


async def awaits_it_again(trip, run):
    await run.sleep("rest", seconds(5))
    await book(run)


async def awaits_its_result(trip, run):
    await result_of(run, "ended", "hotel/1", str)


async def cancels_it(trip, run):
    async def cancel_hotel() -> None:
        await cancel(trip.store, "hotel/1", "too slow")

    await run.step("cancel", cancel_hotel)


async def returns(trip, run):
    pass


@pytest.mark.parametrize("cache", CACHES)
@pytest.mark.parametrize("then", [awaits_it_again, awaits_its_result, cancels_it, returns])
@pytest.mark.parametrize("drop", [lose_race, fail_group, time_out])
@in_virtual_time
async def test_a_child_that_is_not_left_to_itself_is_not_logged(
    monkeypatch, caplog, drop, then, cache
):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)

    async def body(run):
        await drop(run)
        await then(trip, run)

    async with trip.running(body, cache=cache):
        assert await trip.result() == Finished(None)
    assert not warnings_in(caplog)


@pytest.mark.parametrize("cache", CACHES)
@pytest.mark.parametrize("is_cancelled", [False, True])
@in_virtual_time
async def test_what_ends_a_pass_abandons_no_child(monkeypatch, caplog, is_cancelled, cache):
    """RUN-CHILD-ABANDONED: a retry, a shutdown, a suspension and `cancel` run the `finally`."""
    trip = Trip(monkeypatch)

    async def pay() -> None:
        await trip.note("pay")
        await take(3)
        if len(trip.log) == 1:
            raise ConnectionError

    async def other(run):
        await run.step("pay", pay)
        await run.sleep("patience", seconds(60))

    async def body(run):
        try:
            return await race(book(run), other(run))
        finally:
            await run.step("report", take, 1)

    async with trip.running(body, cache=cache):
        await until(5)
    async with trip.running(body, cache=cache) as store:
        await until(15)
        if is_cancelled:
            await cancel(store, W, "no")
        ended = await trip.result()
    assert ended == (Failed("no", cancelled=True) if is_cancelled else Finished("booked"))
    assert not warnings_in(caplog)


@in_virtual_time
async def test_a_shield_says_that_the_child_is_meant_to_go_on(monkeypatch, caplog):
    trip = Trip(monkeypatch)

    async def body(run):
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.shield(book(run)), 2)
        await run.sleep("rest", seconds(30))

    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert trip.log == ["confirm"]
    assert not caplog.messages


@in_virtual_time
async def test_a_child_that_cannot_be_read_does_not_keep_the_workflow_from_ending(
    monkeypatch, caplog
):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)
    load = trip.store.checkpointer.load
    errors = []

    async def flaky(workflow, **options):
        if workflow == "hotel/1" and errors:
            raise errors.pop()
        return await load(workflow, **options)

    async def hostel() -> None:
        errors.append(ConnectionError())

    async def body(run):
        await race(book(run), run.sleep("patience", seconds(2)))
        await run.step("hostel", hostel)

    monkeypatch.setattr(trip.store.checkpointer, "load", flaky)
    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert (errors, caplog.messages) == ([], [])
