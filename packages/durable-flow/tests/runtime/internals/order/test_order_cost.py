"""Which path of `Order` the replay of a plain gather takes."""

import asyncio

from counting import counting_calls

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, answer, result, start


async def fetch() -> int:
    return 1


async def gathered(run, name):
    return await asyncio.gather(run.step(f"{name} a", fetch), run.step(f"{name} b", fetch))


async def calls_of(pair, pairs):
    """Counts the calls of the runtime in the first pass of pairs of steps, and in their replay."""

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


async def test_the_replay_of_a_plain_gather_only_releases_the_head():
    await calls_of(gathered, 1)  # for imports, and for what is cached per function and type
    _, replay = await calls_of(gathered, 20)
    assert replay["Order._release_head"] >= 40 > replay["Order._advance"]
