"""A step without a policy fails in a background task, while the other branches go on."""

import asyncio

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Failed, Finished, Retry, Run, Worker, cancel, start


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def in_a_step(shop, run, carrier):
    await shop.step(run, f"quote {carrier}")


async def in_an_each(shop, run, carrier):
    await run.each(f"quote {carrier}", shop.do, [f"rates {carrier}", f"quote {carrier}"])


async def in_a_transaction(shop, run, carrier):
    await run.transact(f"quote {carrier}", lambda _: shop.apply(f"quote {carrier}"), str)


async def before_a_timer(shop, run, carrier):
    await shop.step(run, f"quote {carrier}")
    if carrier == "south":
        await asyncio.sleep(0.001)


def shipment(shop, quote=in_a_step, carriers=("north", "south")):
    """The first carrier to give a quote is booked. The workflow sleeps meanwhile."""

    async def order(run: Run):
        quoted = []

        async def ask(carrier):
            await quote(shop, run, carrier)
            quoted.append(carrier)
            if len(quoted) == 1:
                await shop.step(run, f"book {carrier}")

        asking = [asyncio.create_task(ask(carrier)) for carrier in carriers]
        try:
            await run.sleep("pack", 5 * HOUR)
            await asyncio.gather(*asking)
            await run.sleep("until the pickup", HOUR)
        except Cancelled:
            await shop.step(run, f"release {' '.join(quoted)}")
            raise
        return quoted

    return order


def bookings(shop):
    return [action for action in shop.done if action.startswith("book")]


@pytest.mark.parametrize("quote", [in_a_step, in_an_each, in_a_transaction, before_a_timer])
@pytest.mark.parametrize("failures", [1, 2])
async def test_a_retried_step_returns_behind_the_calls_that_have_followed_its_failure(
    shop, quote, failures
):
    """RUN-ORDER-RETRIED"""
    ended = await shop.run(shipment(shop, quote), attempts=5, **{"quote north": failures})
    assert (ended, bookings(shop)) == (Finished(["south", "north"]), ["book south"])


async def test_several_retried_steps_all_return_behind_them(shop):
    """RUN-ORDER-RETRIED"""
    order = shipment(shop, carriers=("north", "east", "south", "west"))
    outages = {f"quote {carrier}": 1 for carrier in ("north", "east", "west")}
    assert (await shop.run(order, **outages)).value[0] == "south"
    assert bookings(shop) == ["book south"]


async def test_a_cancellation_before_the_retry_sees_those_calls(shop):
    """RUN-ORDER-RETRIED"""
    shop.outages["quote north"] = 1
    await start(shop.store, ORDER)
    await Worker(shop.store, cache=shop.cache).settle({"order": shipment(shop)})
    await cancel(shop.store, ORDER)
    assert await shop.work(shipment(shop)) == Failed("", cancelled=True)
    assert shop.done == ["quote south", "book south", "release south"]


async def test_a_crash_after_any_record_keeps_the_first():
    """RUN-ORDER-RETRIED"""
    reference = Orders()
    await reference.run(shipment(reference), **{"quote north": 1})
    records = await reference.records()
    keys = list(records)
    for kept in range(keys.index("book south") + 1, keys.index("sleep:until the pickup")):
        shop = Orders()
        await start(shop.store, ORDER)
        for key in keys[:kept]:
            await shop.store.checkpointer.supply(ORDER, key, records[key])
        assert await shop.work(shipment(shop)) == Finished(["south", "north"])
        assert bookings(shop) == []


async def test_twin_a_retry_that_is_the_first_to_succeed_stays_the_first(shop):
    """RUN-ORDER-RETRIED"""

    async def late_in_the_south(shop, run, carrier):
        if carrier == "south":
            await run.sleep("closed", 3 * HOUR)
        await in_a_step(shop, run, carrier)

    ended = await shop.run(shipment(shop, late_in_the_south), **{"quote north": 1})
    assert (ended, bookings(shop)) == (Finished(["north", "south"]), ["book north"])


@pytest.mark.parametrize("has_neighbour", [False, True])
@pytest.mark.parametrize("otherwise", ["step", "nothing", "cancel"])
async def test_twin_a_step_keeps_its_position_if_a_recorded_call_has_needed_its_end(
    shop, has_neighbour, otherwise, caplog
):
    """RUN-ORDER-RETRIED: the pass that finds that out is no failure."""

    async def order(run: Run):
        quoting = asyncio.create_task(shop.step(run, "quote"))
        if has_neighbour:
            neighbour = asyncio.create_task(run.sleep("neighbour", 6 * HOUR))
        await shop.step(run, "pack")
        await shop.step(run, "label")
        was_done = quoting.done()
        if was_done:
            await shop.step(run, "say on time")
        elif otherwise == "step":
            await shop.step(run, "say late")
        elif otherwise == "cancel":
            quoting.cancel()
        await run.sleep("pickup", 5 * HOUR)
        await quoting
        if has_neighbour:
            await neighbour
        return was_done

    assert await shop.run(order, quote=1) == Finished(True)
    assert shop.done == ["pack", "label", "say on time", "quote"]
    assert "needs the step" not in caplog.text


async def test_a_retry_policy_keeps_the_first_although_a_branch_looks_at_the_task(shop):
    async def order(run: Run):
        quoted = []

        async def ask(carrier):
            await shop.step(run, f"quote {carrier}", retry=Retry(HOUR, HOUR))
            quoted.append(carrier)
            if len(quoted) == 1:
                await shop.step(run, f"book {carrier}")

        north, south = (asyncio.create_task(ask(carrier)) for carrier in ("north", "south"))
        await south
        await shop.step(run, "say done" if north.done() else "say waiting")
        await north

    assert await shop.run(order, **{"quote north": 1}) == Finished(None)
    assert shop.done == ["quote south", "book south", "say waiting", "quote north"]


async def test_a_retry_policy_books_once_after_a_look_at_the_task(shop):
    async def order(run: Run):
        quoted = []

        async def ask(carrier):
            await shop.step(run, f"quote {carrier}", retry=Retry(HOUR, HOUR))
            quoted.append(carrier)
            if len(quoted) == 1:
                await shop.step(run, f"book {carrier}")

        north = asyncio.create_task(ask("north"))
        await shop.step(run, "pack")
        await shop.step(run, "label")
        if north.done():
            await shop.step(run, "say done")
        await ask("south")
        await run.sleep("pickup", 2 * HOUR)
        await north

    assert await shop.run(order, **{"quote north": 1}) == Finished(None)
    assert bookings(shop) == ["book south"]
