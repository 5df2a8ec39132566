"""No worker of an earlier release harms a marked workflow in silence."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Finished, Worker, result, start
from durable_core.errors import Misconfigured
from durable_core.history._engine_mark import NEEDS_LATER_RELEASE

MINUTE = timedelta(minutes=1)


async def order(run):
    return "done"


async def assert_runs(store, name="new"):
    await start(store, f"order/{name}")
    async with Worker(store, name=name).running([order]):
        assert await result(store, f"order/{name}", wait=MINUTE) == Finished("done")


@pytest.mark.parametrize("older", ["web:7@0.14.0", "web:7@0.4.0", "web", "web@2.4", "new"])
async def test_a_worker_refuses_to_start_beside_one_that_may_be_of_0_14(older):
    store = MemoryDurable()
    await store.announce(older, 1, ["order"], MINUTE)
    profiles = await store.roster()
    await start(store, "order/1")
    with pytest.raises(Misconfigured, match=r"Stop each such worker, or upgrade it to 0\.15"):
        await Worker(store, name="new").run([order])
    assert list(await store.checkpointer.load("order/1")) == ["input"]
    assert await store.roster() == profiles


async def test_it_starts_beside_0_15_and_beside_a_worker_of_another_queue():
    store = MemoryDurable()
    await store.announce("web:7@0.15.0", 1, ["order"], MINUTE)
    await store.in_queue("mail").announce("mail:7@0.14.0", 1, ["order"], MINUTE)
    await assert_runs(store)


async def test_it_starts_once_the_older_worker_has_stopped_or_fallen_silent():
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await store.announce("stopped:7@0.14.0", 1, ["order"], timedelta(0))
    await store.announce("killed:7@0.14.0", 1, ["order"], MINUTE)
    clock.advance(2 * MINUTE)
    await assert_runs(store)


async def test_workers_with_names_of_their_own_know_each_other():
    store = MemoryDurable()
    async with Worker(store, name="first").running([order]):
        while not await store.roster():  # noqa: ASYNC110
            await asyncio.sleep(0)
        await assert_runs(store, "second")


async def test_it_wakes_what_a_worker_of_0_15_has_set_aside():
    store = MemoryDurable()
    await start(store, "order/1")
    (turn,) = await store.begin(timedelta(0), MINUTE)
    await store.fail(turn, f"{NEEDS_LATER_RELEASE}, which has run it", timedelta(days=1))
    async with Worker(store).running([order]):
        assert await result(store, "order/1", wait=MINUTE) == Finished("done")
