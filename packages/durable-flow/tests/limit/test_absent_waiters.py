"""A free slot passes over waiters that no worker runs, and a hold keeps its position."""

import asyncio
from datetime import timedelta

import pytest
from hold_bench import HOUR, LOCK, MINUTE, SECOND

from durable_conformance.memory import MemoryDurable
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, signal, start

TICK = 5 * SECOND


@pytest.fixture(params=["step", "hold"])
def enter(request, shop):
    """Declares `absent` and `present`, which run a step under `LOCK`."""

    async def enter(run: Run) -> None:
        if request.param == "step":
            return await shop.step(run, "in", limit=LOCK)
        async with run.hold("lock", LOCK):
            return await shop.step(run, "in")

    shop.functions |= {"absent": enter, "present": enter}
    return enter


async def join_from_other_queue(shop, enter, count):
    """Adds waiters whose queue then loses its worker."""
    store = MemoryDurable(memory=shop.store.memory, queue="gone")
    for number in range(count):
        await start(store, f"absent/{number}")
        await Worker(store).settle({"absent": enter})


async def time_until(shop, step: str) -> timedelta:
    began = shop.clock.now()
    while step not in shop.done and shop.clock.now() - began < HOUR:
        await shop.settle(TICK)
    return shop.clock.now() - began


@pytest.mark.parametrize(
    ("why", "count"), [("no function", 3), ("no worker", 1), ("no worker", 25)]
)
async def test_each_absent_waiter_costs_about_ten_seconds(shop, enter, why, count):
    """RUN-STEP-ABSENT"""
    await shop.start("other/1")
    if why == "no function":
        await shop.start(*(f"absent/{number}" for number in range(count)))
    else:
        await join_from_other_queue(shop, enter, count)
    await shop.start("present/1", "present/2")
    del shop.functions["absent"]
    await shop.go("other/1")
    assert await time_until(shop, "present/2 in") <= (12 * count + 35) * SECOND
    assert shop.done == ["other/1 in", "present/1 in", "present/2 in"]


@pytest.mark.parametrize("limit", [Limit("api", per_minute=1), Limit("api", 2, 1, 5)], ids=str)
async def test_that_holds_for_a_rate_too(shop, limit):
    """RUN-STEP-ABSENT: nobody frees a slot there."""

    async def call(run: Run) -> None:
        await shop.step(run, "in", limit=limit)

    shop.functions["present"] = call
    await shop.start("present/0")
    await join_from_other_queue(shop, call, 12)
    await shop.start("present/1")
    assert MINUTE <= await time_until(shop, "present/1 in") <= MINUTE + (12 * 12 + 35) * SECOND


async def test_a_waiter_that_has_moved_up_from_far_back_looks_within_a_minute(shop, enter):
    """RUN-STEP-ABSENT: nothing tells it that the list has moved."""
    await shop.start("other/1", *(f"present/{number}" for number in range(25)))
    await join_from_other_queue(shop, enter, 2)
    await shop.start("present/last")
    await shop.go("other/1")
    assert await time_until(shop, "present/last in") <= MINUTE + 3 * TICK


async def test_waiters_behind_a_holder_keep_their_order_and_ask_rarely(shop, enter, monkeypatch):
    """RUN-STEP-ABSENT, RUN-STEP-FIFO: to look for a free slot takes none from the holder."""
    line = [f"present/{number}" for number in range(15)]
    await shop.start("other/1", *line)
    asked, acquire = [], shop.store.acquire
    monkeypatch.setattr(shop.store, "acquire", lambda *given: asked.append(1) or acquire(*given))
    for _ in range(10):
        await shop.settle(10 * SECOND)
    assert len(asked) < 2 * len(line)
    assert (await shop.holders(), await shop.waiters()) == (["other/1"], line)
    await shop.go("other/1")
    assert shop.done[1:] == [f"{name} in" for name in line]
    assert await shop.store.limits() == []


@pytest.mark.parametrize("step", ["has run", "has given up"])
async def test_a_hold_stays_in_a_list_in_which_a_step_has_waited(shop, step):
    """RUN-STEP-WITHDRAW-UNREACHED"""

    @shop.add
    async def order(run: Run) -> None:
        trying = asyncio.create_task(shop.step(run, "try", limit=LOCK))
        await run.awaiting("go", bool)
        trying.cancel()
        async with run.hold("lock", LOCK):
            await shop.step(run, "in")

    await shop.start("other/1", "order/1", "other/2")
    if step == "has run":
        await shop.go("other/1")
    await signal(shop.store, "order/1", "go", True)
    await shop.settle()
    await shop.start("other/3")
    line = await shop.waiters()
    assert "order/1" in line
    await shop.settle(HOUR)
    assert await shop.waiters() == line
