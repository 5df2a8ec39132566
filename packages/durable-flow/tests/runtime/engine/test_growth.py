"""What a workflow costs does not depend on what else the process does."""

import asyncio

from counting import counting_calls

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, answer, result, start


async def test_a_suspension_does_not_search_all_tasks(monkeypatch):
    async def body(run):
        await asyncio.gather(run.awaiting("paid", bool), run.awaiting("packed", bool))

    searches = []
    store = MemoryDurable()
    await start(store, "w/1")
    with monkeypatch.context() as patch:
        patch.setattr(asyncio, "all_tasks", lambda *_: searches.append(1) or set())
        await Worker(store).settle(body)
    assert (await store.counts())["waiting"] == 1
    assert not searches


async def fetch() -> int:
    return 1


async def in_sequence(run, name):
    return [await run.step(f"{name} a", fetch), await run.step(f"{name} b", fetch)]


async def gathered(run, name):
    return await asyncio.gather(run.step(f"{name} a", fetch), run.step(f"{name} b", fetch))


async def calls_of(pair, pairs):
    """Counts the calls of core in the first pass of some pairs of steps, and in their replay."""

    async def body(run):
        for number in range(pairs):
            await pair(run, number)
        return await run.awaiting("go", int)

    store = MemoryDurable(clock=ManualClock())
    await start(store, "w/1")
    with counting_calls() as first:
        await Worker(store).settle(body)
    await answer(store, "w/1", "go", 7)
    with counting_calls() as replay:
        await Worker(store).settle(body)
    assert await result(store, "w/1") == Finished(7)
    return first, replay


async def test_a_plain_gather_costs_little_more_than_its_steps():
    """The bounds leave room: a busy machine cuts the work of a lane into more slices."""
    await calls_of(gathered, 1)  # for imports, and for what is cached per function and type
    sequence, _ = await calls_of(in_sequence, 20)
    first, replay = await calls_of(gathered, 20)
    assert first.total() < 2.5 * sequence.total()
    assert replay.total() < first.total()


async def test_a_gather_does_not_look_at_the_tasks_of_the_application(monkeypatch):
    walks = []
    with monkeypatch.context() as patch:
        patch.setattr(asyncio, "all_tasks", lambda *_: walks.append(1) or set())
        await calls_of(gathered, 2)
    assert not walks
