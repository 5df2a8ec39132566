"""A child without `cancellable=` goes on when its task is cancelled, and its parent is held."""

import asyncio
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest
from combining import in_turn
from timed_world import CACHES, W, World, in_virtual_time, race, seconds, take, until

from durable_core import Cancelled, Failed, Finished, GiveUp, Retry
from durable_flow import Saga, Undone, workflow
from durable_flow.runtime import Again, Worker, cancel, start, status
from durable_flow.waiting import result_of


class Trip(World):
    """A hotel confirms after 20 seconds, and a flight fails after 2."""

    def __init__(self, monkeypatch):
        super().__init__(monkeypatch, latency=0.01)
        self.log = []

    async def note(self, what) -> None:
        self.log.append(what)

    def step(self, run, what):
        return run.step(what, self.note, what)

    async def hotel(self, run):
        try:
            await run.sleep("check", seconds(20))
            await self.step(run, "confirm")
        except Cancelled:
            await self.step(run, "release")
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

    async def is_held_before(self, step):
        listed = await status(self.store, W)
        reason = listed.reason or ""
        is_held = reason.startswith(f"ChildAbandoned: workflow {W!r} is held at 'hotel")
        return is_held and f"{step!r} would begin" in reason and listed.state != "failed"


def book(run, **options):
    return run.child("hotel", "hotel/1", returns=str, **options)


async def lose_race(run, **options):
    await race(book(run, **options), run.sleep("patience", seconds(2)))


async def book_both(run, **options):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.child("flight", "flight/1", returns=str))
        group.create_task(book(run, **options))


async def fail_group(run, **options):
    with suppress(ExceptionGroup):
        await book_both(run, **options)


async def time_out(run, **options):
    with suppress(TimeoutError):
        await asyncio.wait_for(book(run, **options), 2)


async def time_out_many(run, **options):
    with suppress(TimeoutError):
        async with asyncio.timeout(2):
            await run.children("hotel", "hotel", range(3), returns=str, **options)


async def lose_race_of_many(run, **options):
    hotels = run.children("hotel", "hotel", range(3), returns=str, **options)
    await race(hotels, run.sleep("patience", seconds(2)))


DROPS = [time_out, lose_race, fail_group, time_out_many, lose_race_of_many]


def with_hostel(trip, drop, **options):
    async def body(run):
        await drop(run, **options)
        await trip.step(run, "hostel")
        await run.sleep("stay", seconds(60))

    return body


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("drop", DROPS))
@in_virtual_time
async def test_no_step_begins_beside_an_abandoned_child(monkeypatch, drop, cache):
    """RUN-CHILD-ABANDONED: also once the child has finished, and past the worker's attempts."""
    trip = Trip(monkeypatch)
    async with trip.running(with_hostel(trip, drop), cache=cache, retry=Retry(attempts=2)):
        await until(100)
        assert await trip.is_held_before("hostel")
    assert set(trip.log) == {"confirm"}


WORK = {
    "hostel": lambda run: run.child("hostel", "hotel/2", returns=str),
    "pay": lambda run: run.transact("pay", dict.clear, object),
    "mail 0": lambda run: run.each("mail", take, [1, 1, 1], at_once=1),
}


@pytest.mark.parametrize("name", WORK)
@in_virtual_time
async def test_no_other_work_begins_either(monkeypatch, name):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)

    async def body(run):
        await time_out(run)
        await run.sleep("think", seconds(1))
        await WORK[name](run)

    async with trip.running(body) as store:
        await until(15)
        assert await trip.is_held_before(name)
        assert name not in await store.checkpointer.load(W)
        assert not await store.checkpointer.load("hotel/2")


@pytest.mark.parametrize(("cancellable", "end"), [(True, "release"), (False, "confirm")])
@pytest.mark.parametrize("drop", DROPS)
@in_virtual_time
async def test_a_held_workflow_goes_on_once_its_call_says_what_it_means(
    monkeypatch, drop, cancellable, end
):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)
    async with trip.running(with_hostel(trip, drop)):
        await until(4)
        assert await trip.is_held_before("hostel")
    async with trip.running(with_hostel(trip, drop, cancellable=cancellable)):
        assert await trip.result() == Finished(None)
    assert set(trip.log) == {"hostel", end}
    assert trip.log.count("hostel") == 1


@pytest.mark.parametrize("drop", DROPS)
@in_virtual_time
async def test_a_workflow_that_is_stored_past_its_fallback_goes_on(monkeypatch, drop):
    """RUN-CHILD-ABANDONED: `cancellable=False` stores what a release without the rule did."""
    trip = Trip(monkeypatch)

    async def body(run, **options):
        await with_hostel(trip, drop, **options)(run)
        await trip.step(run, "bill")

    async with trip.running(partial(body, cancellable=False)):
        await until(10)
    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert trip.log[0] == "hostel"
    assert trip.log[-1] == "bill"


async def tags(trip, run):
    await run.tag("late", {"hotel": "late"})


async def undoes_a_saga(trip, run):
    with suppress(Undone):
        async with Saga(run) as saga:
            saga.undo("refund", trip.note, "refund")
            raise GiveUp("too late")


async def repeats_a_step(trip, run):
    await trip.step(run, "log in")


@pytest.mark.parametrize("then", [tags, undoes_a_saga, repeats_a_step])
@in_virtual_time
async def test_a_record_of_what_is_never_held_does_not_release_the_workflow(monkeypatch, then):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)

    async def body(run):
        await trip.step(run, "log in")
        await time_out(run)
        await then(trip, run)
        await trip.step(run, "hostel")

    async with trip.running(body):
        await until(60)
        assert await trip.is_held_before("hostel")


@in_virtual_time
async def test_a_running_step_ends_before_the_workflow_is_held(monkeypatch):
    trip = Trip(monkeypatch)

    async def upload() -> None:
        await trip.note("upload")
        await take(10)

    async def body(run):
        await asyncio.gather(run.step("upload", upload), with_hostel(trip, time_out)(run))

    async with trip.running(body):
        await until(60)
        assert await trip.is_held_before("hostel")
    assert trip.log == ["upload", "confirm"]


@in_virtual_time
async def test_a_timeout_does_not_skip_a_held_step(monkeypatch):
    trip = Trip(monkeypatch)

    async def body(run):
        await time_out(run)
        with suppress(TimeoutError):
            await asyncio.wait_for(trip.step(run, "hostel"), 5)

    async with trip.running(body):
        await until(60)
        assert await trip.is_held_before("hostel")


@in_virtual_time
async def test_a_held_workflow_can_be_cancelled(monkeypatch):
    trip = Trip(monkeypatch)

    async def body(run):
        try:
            await with_hostel(trip, time_out)(run)
        except Cancelled:
            await trip.step(run, "refund")
            raise

    async with trip.running(body) as store:
        await until(5)
        await cancel(store, W, "no")
        assert await trip.result() == Failed("no", cancelled=True)
    assert trip.log == ["release", "refund"]


async def test_a_def_workflow_is_held_after_its_async_part(probe):
    """RUN-CHILD-ABANDONED"""

    async def give_up_at_once(run):
        await race(book(run), run.awaiting("hurry", bool))

    @workflow
    def trip(run):
        run.call(give_up_at_once)
        run.step("hostel", take, 0)

    await trip.start(probe.durable, 1)
    functions = {"trip": trip, "hotel": lambda run: run.awaiting("confirmed", str)}
    await Worker(probe.durable).settle(functions)
    await trip.signal(probe.durable, 1, "hurry", True)
    await Worker(probe.durable).settle(functions)
    assert (await trip.status(probe.durable, 1)).reason.startswith("ChildAbandoned")


async def awaits_it_again(trip, run):
    await run.sleep("rest", seconds(5))
    await book(run)


async def awaits_it_beside_a_step(trip, run):
    await asyncio.gather(trip.step(run, "remind"), book(run))


async def awaits_its_result(trip, run):
    await result_of(run, "ended", "hotel/1", str)


@pytest.mark.parametrize("drop", [fail_group, time_out])
@in_turn(
    pytest.mark.parametrize("cache", CACHES),
    pytest.mark.parametrize("then", [awaits_it_again, awaits_it_beside_a_step, awaits_its_result]),
)
@in_virtual_time
async def test_twin_a_workflow_that_waits_for_the_child_again_goes_on(
    monkeypatch, caplog, drop, then, cache
):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)

    async def body(run):
        await drop(run)
        await then(trip, run)
        await trip.step(run, "bill")

    async with trip.running(body, cache=cache):
        assert await trip.result() == Finished(None)
    assert trip.log[-2:] == ["confirm", "bill"]
    assert "ChildAbandoned" not in caplog.text


@in_virtual_time
async def test_twin_a_saga_has_stopped_the_child_before_the_fallback(monkeypatch):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)

    async def body(run):
        try:
            async with Saga(run) as saga:
                saga.undo("refund", trip.note, "refund")
                await book_both(run)
        except Undone:
            await trip.step(run, "apologize")

    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert trip.log == ["release", "refund", "apologize"]


@in_virtual_time
async def test_twin_a_step_of_another_branch_keeps_its_retries(monkeypatch):
    """RUN-CHILD-ABANDONED"""
    trip = Trip(monkeypatch)

    async def pay() -> None:
        await trip.note("pay")
        if len(trip.log) == 1:
            raise ConnectionError

    async def body(run):
        slowly = Retry(first=seconds(10), most=seconds(10))
        await asyncio.gather(run.step("pay", pay, retry=slowly), time_out(run))

    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert trip.log[:2] == ["pay", "pay"]


@in_virtual_time
async def test_twin_a_loser_cleans_up_after_the_return(monkeypatch):
    trip = Trip(monkeypatch)

    async def rent(run):
        try:
            await book(run)
        finally:
            await trip.step(run, "unlock")

    async def body(run):
        await race(rent(run), run.sleep("patience", seconds(2)))

    async with trip.running(body):
        assert await trip.result() == Finished(None)
        await until(30)
    assert trip.log == ["unlock", "release"]


@in_virtual_time
async def test_twin_again_cancels_the_child(monkeypatch):
    trip = Trip(monkeypatch)

    async def body(run):
        if await run.input(object) is None:
            await time_out(run)
            return Again(1)
        await trip.step(run, "hostel")
        return await run.sleep("stay", seconds(30))

    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert sorted(trip.log) == ["hostel", "release"]


@in_turn(
    pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("is_cancelled", [False, True])
)
@in_virtual_time
async def test_twin_what_ends_a_pass_abandons_no_child(monkeypatch, caplog, is_cancelled, cache):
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
    assert "ChildAbandoned" not in caplog.text


@in_virtual_time
async def test_twin_a_shield_says_that_the_child_is_meant_to_go_on(monkeypatch, caplog):
    trip = Trip(monkeypatch)

    async def body(run):
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.shield(book(run)), 2)
        await run.step("rest", take, 30)

    async with trip.running(body):
        assert await trip.result() == Finished(None)
    assert trip.log == ["confirm"]
    assert not caplog.messages
