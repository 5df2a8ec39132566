"""Reads of messages and signals in a replay of a given order."""

from datetime import timedelta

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


async def test_a_recorded_winner_stays_the_winner():
    """RUN-ORDER-READ: although it has read the later signal."""
    records = [("late", True), ("early", True), ("life:order:1", {"order": ["late"]})]
    assert (await ended(two_signals, ["early", "late"], records))[0] == Finished("late")
