"""A `Saga.finish` with `limit=` begins when it has its first slot."""

import asyncio

import pytest
from combining import in_pairs, in_turn
from saga_shop import Checkout, each_cache
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_conformance.testing import simulate
from durable_core import Finished, GiveUp, Retry, StepFailed
from durable_flow import BlockingRun, Run, workflow
from durable_flow._saga.finish_records import BEGUN, finishes_in
from durable_flow._saga.finishing import Finishing
from durable_flow.limit import Limit
from durable_flow.runtime import cancel, start
from durable_flow.saga import Saga

RATE = Limit("carrier", per_minute=1)
ONE_AT_A_TIME = Limit("carrier", at_once=1)


async def directly(shop, run, saga, limit):
    await shop.finish(saga, limit=limit)


async def in_a_hold(shop, run, saga, limit):
    async with run.hold("carrier", limit):
        await shop.finish(saga)


async def beside_calls(shop, run, saga, limit):
    async def track():
        for number in range(3):
            await run.sleep(f"track {number}", seconds(30))
            await run.now(f"tracked {number}")

    await asyncio.gather(track(), shop.finish(saga, limit=limit))


async def in_a_group(shop, run, saga, limit):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.sleep("cool", seconds(40)))
        group.create_task(shop.finish(saga, limit=limit))


async def after_a_refusal(shop, run, saga, limit):
    shop.hopeless.add("express")
    try:
        await shop.finish(saga, "express")
    except StepFailed:
        await shop.finish(saga, limit=limit)


each_place = pytest.mark.parametrize(
    "place", [directly, in_a_hold, beside_calls, in_a_group, after_a_refusal]
)


async def behind_another(place=directly, limit=RATE):
    """Returns a shop in which another workflow takes the limit's slot for a minute."""
    shop = Checkout()
    shop.dispatch = lambda run, saga: place(shop, run, saga, limit)

    @shop.define
    async def other(run):
        await run.step("ship", asyncio.sleep, 60, limit=limit, returns=object)

    await start(shop.store, "other/1")
    await asyncio.sleep(1)
    return shop


@in_pairs(
    each_cache,
    each_place,
    pytest.mark.parametrize("limit", [RATE, ONE_AT_A_TIME], ids=["rate", "at once"]),
    pytest.mark.parametrize("is_deadline", [False, True]),
)
@in_virtual_time
async def test_a_cancellation_ends_its_wait_for_the_first_slot(is_deadline, limit, place, cache):
    """RUN-SAGA-LIMIT"""
    shop = await behind_another(place, limit)
    async with shop.worker(cache=cache):
        await shop.start(5, deadline=seconds(10) if is_deadline else None)
        ended = await (shop.after(15) if is_deadline else shop.cancel(15))
    assert (ended.cancelled, ended.saga) == (True, "undone")
    assert shop.books == shop.REFUNDED


@in_turn(each_cache, each_place)
@in_virtual_time
async def test_twin_it_ships_when_it_gets_its_slot(place, cache, caplog):
    shop = await behind_another(place)
    shop.below = lambda run: run.sleep("pause", seconds(100))
    async with shop.worker(cache=cache):
        assert await shop.start(300) == Finished(None)
    assert shop.done == list(shop.SHIPPED)
    assert [one.message for one in caplog.records if one.levelname == "WARNING"] == []


@in_turn(
    each_cache,
    each_place,
    pytest.mark.parametrize("first_attempt", ["fails", "is cut off", "is running"]),
)
@in_virtual_time
async def test_after_its_first_slot_a_cancellation_waits_for_it(first_attempt, place, cache):
    """RUN-SAGA-LIMIT"""
    shop = await behind_another(place)
    shop.down = set() if first_attempt == "is cut off" else {"ship"}
    shop.durations["ship"] = 20
    if first_attempt == "is running":
        do = shop.do

        async def slowly(action: str) -> None:
            await asyncio.sleep(15 if action == "ship" else 0)
            await do(action)

        shop.do = slowly
    async with shop.worker(cache=cache):
        await shop.start(65)
        if first_attempt != "is cut off":
            assert await shop.cancel(20) is None
    assert shop.tried["ship"] >= 1
    shop.down.clear()
    async with shop.worker(cache=cache):
        await shop.cancel(300)
    assert "ship" in shop.books
    assert "refund" not in shop.books


def cancelling_at_slot(shop, limit):
    """Returns a limit with whose slot the order is cancelled."""

    class Entrance:
        def __init__(self, real):
            self.real = real
            self.stop_waiting = real.stop_waiting

        async def run(self, call, attempt):
            async def cancelled():
                await cancel(shop.store, ORDER)
                return await attempt()

            return await self.real.run(call, cancelled)

    class Cancelling:
        def entrance(self, claim, checkpointer):
            return Entrance(limit.entrance(claim, checkpointer))

    return Cancelling()


@each_cache
@pytest.mark.parametrize("is_in_finally", [False, True])
@in_virtual_time
async def test_a_cancel_that_comes_with_the_slot_stops_it(is_in_finally, cache):
    """RUN-SAGA-LIMIT: in `finally` it begins in spite of a cancellation."""
    shop = Checkout()
    limit = cancelling_at_slot(shop, RATE)

    async def dispatch(run, saga):
        if not is_in_finally:
            return await shop.finish(saga, limit=limit)
        try:
            await run.now("packed")
        finally:
            await shop.finish(saga, limit=limit)

    shop.dispatch = dispatch
    async with shop.worker(cache=cache):
        assert await shop.start(200) is not None
    assert shop.books == (shop.SHIPPED if is_in_finally else shop.REFUNDED)


@in_virtual_time
async def test_a_cancellation_ends_the_wait_of_a_def_workflow():
    shop = await behind_another()

    @shop.define
    @workflow
    def order(run: BlockingRun) -> None:
        with Saga(run) as saga:
            shop.undo(saga, "refund")
            shop.step(run, "charge")
            shop.finish(saga, limit=RATE)

    async with shop.worker():
        await shop.start(5)
        assert (await shop.cancel(15)).cancelled
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_a_failure_beside_its_block_ends_the_wait():
    shop = await behind_another()

    async def refuse(run):
        await run.sleep("screen", seconds(5))
        raise GiveUp("fraud")

    shop.functions["order"] = lambda run: asyncio.gather(shop.order(run), refuse(run))
    async with shop.worker():
        assert "fraud" in (await shop.start(200)).reason
    assert shop.books == shop.REFUNDED


@pytest.mark.parametrize("stored", ["has begun", "is cancelled"])
@in_virtual_time
async def test_a_history_with_a_record_or_a_cancellation_before_the_wait_goes_on(stored):
    """A worker that wrote the record before the wait may have made an attempt since."""
    shop = await behind_another(beside_calls)
    shop.durations["charge"] = 10
    shop.down.add("refund")
    with pytest.MonkeyPatch.context() as former:
        former.setattr(Finishing, "_begins_in_slot", lambda *_: False)
        async with shop.worker():
            await shop.start(15 if stored == "has begun" else 5)
            await shop.cancel(15)
    assert (BEGUN + "ship" in await shop.records()) == (stored == "has begun")
    async with shop.worker():
        assert await shop.repair() is not None
    assert shop.books[:2] == ("charge", "ship" if stored == "has begun" else "refund")
    assert len(finishes_in(await shop.records())) == (stored == "has begun")


@pytest.mark.slow
async def test_it_does_all_or_nothing_under_each_fault():
    books: set[str] = set()

    async def do(action: str) -> None:
        books.add(action)

    @workflow(retry=Retry.forever())
    async def payout(run: Run, seller: str) -> None:
        async with Saga(run) as saga:
            saga.undo("unclaim", do, f"unclaim {seller}")
            await run.step("claim", do, f"claim {seller}")
            await saga.finish("pay", do, f"pay {seller}", limit=RATE)

    async def scenario(sim):
        books.clear()
        for seller in "ada", "bob":
            await payout.start(sim.store, seller, seller)
        await sim.run(until=seconds(3600))
        for seller in "ada", "bob":
            is_paid = await payout.result(sim.store, seller) == Finished(None)
            assert (f"pay {seller}" in books) == is_paid
            assert (f"unclaim {seller}" in books) != is_paid or f"claim {seller}" not in books

    await simulate(scenario, [payout])
