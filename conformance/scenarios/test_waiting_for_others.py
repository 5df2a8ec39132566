"""`result_of` and `last_told` on each store, and on a split one."""

from dataclasses import replace
from datetime import timedelta

import pytest

from durable_conformance.memory import Memory, MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import Failed, Finished, GiveUp, Retry
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    cancel,
    delete,
    last_told,
    result,
    send,
    signal,
    start,
)
from durable_flow.waiting import result_of
from durable_split import SplitDurable

HOUR = timedelta(hours=1)
WAITERS = [f"waiter/{number}" for number in range(3)]


async def event(run: Run) -> int | Again[None]:
    await run.tell("state", "waits")
    value = await run.awaiting("go", int)
    if value < 0:
        raise GiveUp("it is negative")
    await run.tell("log", value)
    return value or Again(None)


async def waiter(run: Run) -> str:
    return repr(await result_of(run, "end", "event/1", int))


ENDS = {
    "finished": lambda store: signal(store, "event/1", "go", 7),
    "failed": lambda store: signal(store, "event/1", "go", -1),
    "cancelled": lambda store: cancel(store, "event/1", "too late"),
    "deleted": lambda store: delete(store, "event/1"),
}


async def check_waiters(of_event, of_waiters, end):
    """The last waiter comes after the end, and the others before an `Again`."""

    async def settle():
        for store in of_waiters, of_event, of_waiters:
            await Worker(store).settle([event, waiter])

    await start(of_event, "event/1")
    for workflow in WAITERS[:-1]:
        await start(of_waiters, workflow)
    await settle()
    await signal(of_event, "event/1", "go", 0)
    await settle()
    assert await result(of_waiters, WAITERS[0]) is None
    await ENDS[end](of_event)
    await settle()
    await start(of_waiters, WAITERS[-1])
    await settle()
    expected = [await result(of_event, "event/1")] * 3
    if end == "deleted":
        gone = Failed("somebody deleted 'event/1'")
        expected = [gone, gone, Failed("there is no workflow 'event/1'")]
    found = [await result(of_waiters, workflow) for workflow in WAITERS]
    assert found == [Finished(repr(ended)) for ended in expected]


async def check_backoff(of_event, of_waiters):
    attempts = []

    async def let_waiter_come() -> None:
        attempts.append(f"waiter/{len(attempts)}")
        await start(of_waiters, attempts[-1])
        await Worker(of_waiters).settle(waiter)
        raise ConnectionError

    await start(of_event, "event/1")
    worker = Worker(of_event, retry=Retry(attempts=3, first=HOUR, most=HOUR))
    await worker.settle({"event": lambda run: run.step("work", let_waiter_come)})
    assert attempts == ["waiter/0"]
    assert await result(of_waiters, "waiter/0") is None


async def check_last_told(store):
    assert await last_told(store, "event/1") is None
    await start(store, "event/1")
    await signal(store, "event/1", "go", 7)
    await Worker(store).settle(event)
    assert (await last_told(store, "event/1", int)).value == 7
    assert (await last_told(store, "event/1", str, step="state")).value == "waits"
    await delete(store, "event/1")
    assert await last_told(store, "event/1") is None


@pytest.mark.parametrize("end", ENDS)
async def test_waiters_in_another_queue_get_the_end(place, end):
    """RUN-WAITERS"""
    other = replace(place, at=replace(place.at, queue=f"{place.at.queue}b"))
    async with place.open() as of_event, other.open() as of_waiters:
        await check_waiters(of_event, of_waiters, end)


async def test_a_waiter_that_comes_during_an_attempt_leaves_the_backoff_alone(place):
    """RUN-WAITERS"""
    other = replace(place, at=replace(place.at, queue=f"{place.at.queue}b"))
    async with place.open() as of_event, other.open() as of_waiters:
        await check_backoff(of_event, of_waiters)


async def test_a_waiter_whose_id_comes_back_hears_of_the_next_run(durable):
    """RUN-WAITERS"""

    async def event(run: Run) -> int:
        await run.receive("begin", str, after=None)
        return await run.awaiting("go", int)

    for value in 1, 2:
        await send(durable, "event/1", "begin", start=None)
        await start(durable, "waiter/1")
        await Worker(durable).settle([event, waiter])
        await signal(durable, "event/1", "go", value)
        await Worker(durable).settle([event, waiter])
        assert await result(durable, "waiter/1") == Finished(repr(Finished(value)))
        await delete(durable, "waiter/1")


async def test_a_deletion_just_before_the_waiter_registers_ends_the_wait(durable, monkeypatch):
    append = type(durable.checkpointer).append

    async def delete_and_append(*arguments, **options):
        await delete(durable, "event/1")
        return await append(*arguments, **options)

    await start(durable, "event/1")
    await Worker(durable).settle(event)
    await start(durable, "waiter/1")
    monkeypatch.setattr(type(durable.checkpointer), "append", delete_and_append)
    await Worker(durable).settle(waiter)
    unknown = Failed("there is no workflow 'event/1'")
    assert await result(durable, "waiter/1") == Finished(repr(unknown))


async def test_the_last_entry(durable):
    """RUN-LAST-TOLD"""
    await check_last_told(durable)


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def split(clock):
    halves = [MemoryDurable(memory=Memory(clock)) for _ in range(2)]
    return SplitDurable(halves[0].checkpointer, halves[1].scheduler, monotonic=clock.monotonic)


@pytest.mark.parametrize("end", ENDS)
async def test_waiters_on_a_split_store(split, end):
    await check_waiters(split, split, end)


@pytest.fixture
def other_split(split, clock):
    """The same records, and a scheduler of another queue."""
    scheduler = MemoryDurable(memory=Memory(clock), queue="b").scheduler
    return SplitDurable(split.checkpointer, scheduler, monotonic=clock.monotonic)


@pytest.mark.parametrize("end", ENDS)
async def test_a_split_store_wakes_nobody_in_another_queue(split, other_split, clock, end):
    """RUN-WAITERS"""
    await start(split, "event/1")
    await Worker(split).settle(event)
    await start(other_split, "waiter/1")
    await Worker(other_split).settle(waiter)
    assert await other_split.scheduler.next_delivery(timedelta(0)) is None
    await ENDS[end](split)
    await Worker(split).settle(event)
    assert await split.scheduler.given_up("waiter/1") is None
    clock.advance(timedelta(seconds=1))
    await Worker(other_split).settle(waiter)
    expected = await result(split, "event/1") or Failed("somebody deleted 'event/1'")
    assert await result(other_split, "waiter/1") == Finished(repr(expected))
    clock.advance(HOUR)
    assert await split.scheduler.next_delivery(timedelta(0)) is None
    assert await other_split.scheduler.given_up("event/1") is None


async def test_on_a_split_store_a_waiter_leaves_the_backoff_alone(split, other_split):
    await check_backoff(split, other_split)


async def test_on_a_split_store_a_waiter_soon_finds_the_end_of_a_last_step(split, clock):
    async def let_waiter_come() -> int:
        await start(split, "waiter/1")
        await Worker(split).settle(waiter)
        return 7

    await start(split, "event/1")
    await Worker(split).settle({"event": lambda run: run.step("last", let_waiter_come)})
    clock.advance(timedelta(seconds=1))
    await Worker(split).settle([event, waiter])
    assert await result(split, "waiter/1") == Finished(repr(Finished(7)))


async def test_the_last_entry_on_a_split_store(split):
    await check_last_told(split)
