"""Races in which waits have recorded what they read, and no winner is recorded yet."""

from datetime import timedelta

import pytest
from timed_world import race

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, answer, result, send, signal, start

DAY = timedelta(days=1)


async def named(name, wait):
    await wait
    return name


async def between(**waits):
    return await race(*(named(name, wait) for name, wait in waits.items()))


async def two_signals(run):
    return await between(late=run.awaiting("late", bool), early=run.awaiting("early", bool))


async def two_reads(run):
    first = (await run.receive("first", str, after=None, limit=1))[0].key
    late = run.receive("late", str, after=first)
    return await between(late=late, early=run.receive("early", str, after=None))


async def batch(run):
    return await between(late=run.awaiting("late", bool), early=run.receive("e", str, after=None))


async def later_wait(run):
    await run.awaiting("late", bool, timeout=DAY, default=False)
    return await two_signals(run)


async def former_loser(run):
    await between(late=run.awaiting("late", bool), first=run.awaiting("first", bool))
    return await two_signals(run)


async def timeout(run):
    late = run.awaiting("late", bool, timeout=DAY, default=False)
    return await between(late=late, early=run.awaiting("early", bool))


RACES = {
    two_signals: ["early", "late"],
    two_reads: ["message", "message"],
    batch: ["message", "late", "message"],
    later_wait: ["not late", "early", "late"],
    former_loser: ["first", "early", "late"],
    timeout: ["pass", "early", "day"],
}


async def ended(body, events, records=()):
    """Runs a workflow after some events, and the records of a pass that has died."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await start(store, "w")
    for number, event in enumerate(events):
        match event:
            case "pass":
                await Worker(store).settle({"w": body})
            case "day":
                clock.advance(DAY)
            case "message":
                await send(store, "w", "hello")
            case "answer":
                await answer(store, "w", "early", True)
            case _:
                key = event.removeprefix("not ")
                await signal(store, "w", key, key == event, once=str(number))
    before = len(await store.checkpointer.load("w"))
    for key, value in records:
        await store.checkpointer.supply("w", key, value)
    await Worker(store).settle({"w": body})
    return await result(store, "w"), list((await store.checkpointer.load("w")).items())[before:]


@pytest.mark.parametrize("body", RACES)
async def test_a_wait_ranks_by_what_it_has_read_on_every_pass(body):
    """RUN-ORDER-READ"""
    end, written = await ended(body, RACES[body])
    assert end == Finished("early")
    for length in range(1, [key for key, _ in written].index("outcome:")):
        assert (await ended(body, RACES[body], written[:length]))[0] == end, written[:length]


async def test_an_answer_ranks_by_its_own_record():
    """RUN-ORDER-READ: a signal that repeats it later is not what the wait has read."""
    end, _ = await ended(two_signals, ["pass", "answer", "late", "early"])
    assert end == Finished("early")


async def test_a_recorded_timeout_loses_to_a_signal_that_came_in_time():
    """RUN-ORDER-READ: a store may write the default before the copy of the signal."""
    assert (await ended(timeout, RACES[timeout], [("late", False)]))[0] == Finished("early")
