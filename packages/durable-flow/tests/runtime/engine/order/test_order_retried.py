"""A step without a policy fails in a background task, while the other branches go on."""

import asyncio
import time

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders
from timed_world import in_virtual_time

from durable_core import Cancelled, Failed, Finished, Retry, RetryRefused
from durable_flow.runtime import Again, Run, Worker, answer, cancel, revive, start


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


@pytest.mark.parametrize("failures", [1, 2])
@in_turn(
    pytest.mark.parametrize("quote", [in_a_step, in_an_each, in_a_transaction, before_a_timer]),
    POLICIES,
)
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
@POLICIES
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


async def after_two_steps(shop, run, task):
    await shop.step(run, "pack")
    await shop.step(run, "label")
    if task.done():
        await shop.step(run, "say done")


async def by_polling(shop, run, task):
    while not task.done():  # noqa: ASYNC110
        await asyncio.sleep(1)
    await shop.step(run, "say done")


async def without_a_look(shop, run, task):
    await shop.step(run, "pack")
    await shop.step(run, "label")


def watched_shipment(shop, look=after_two_steps, quote=in_a_step, *, bookable=("north", "south")):
    """The south is asked once the workflow has looked at the task of the north."""

    async def order(run: Run):
        quoted = []

        async def ask(carrier):
            await quote(shop, run, carrier)
            quoted.append(carrier)
            if len(quoted) == 1 and carrier in bookable:
                await shop.step(run, f"book {carrier}")

        north = asyncio.create_task(ask("north"))
        await look(shop, run, north)
        await ask("south")
        await run.sleep("pickup", 2 * HOUR)
        await north
        return quoted

    return order


@pytest.mark.parametrize("failures", [1, 2])
@in_turn(pytest.mark.parametrize("quote", [in_a_step, in_an_each, in_a_transaction]), POLICIES)
async def test_a_retried_task_does_not_book_after_a_look_at_it(shop, quote, failures):
    """RUN-ORDER-KEPT"""
    order = watched_shipment(shop, quote=quote)
    ended = await shop.run(order, attempts=5, **{"quote north": failures})
    assert bookings(shop) == ["book south"]
    assert "'order/1' was about to begin 'book north'" in ended.reason
    assert "quote north' has failed in a background task" in ended.reason
    assert "retry=" in ended.reason


@in_virtual_time
async def test_a_retried_task_does_not_book_after_the_workflow_has_polled_it():
    """RUN-ORDER-KEPT"""
    shop = Orders()
    ended = await shop.run(watched_shipment(shop, by_polling), **{"quote north": 1})
    assert "was about to begin 'book north'" in ended.reason
    assert bookings(shop) == ["book south"]


@in_turn(pytest.mark.parametrize("begins_again", [False, True]), POLICIES)
async def test_a_retried_task_does_not_hide_a_booking_from_the_result(shop, begins_again):
    """RUN-ORDER-KEPT"""
    shipping = watched_shipment(shop, bookable=["south"])

    async def order(run: Run):
        quoted = await shipping(run)
        return Again(None) if begins_again else quoted

    ended = await shop.run(order, **{"quote north": 1})
    assert "was about to return without having reached 'book south'" in ended.reason


async def test_only_a_forced_retry_lets_such_a_task_go_on(shop):
    """RUN-ORDER-KEPT"""
    order = watched_shipment(shop)
    await shop.run(order, **{"quote north": 1})
    with pytest.raises(RetryRefused):
        await revive(shop.store, ORDER)
    await revive(shop.store, ORDER, force=True)
    assert await shop.work(order) == Finished(["north", "south"])


async def test_a_cancellation_of_such_a_workflow_books_nothing(shop):
    order = watched_shipment(shop)
    await shop.run(order, **{"quote north": 1})
    await cancel(shop.store, ORDER, dismiss=True)
    assert (await shop.work(order)).cancelled
    assert bookings(shop) == ["book south"]


async def test_no_crash_lets_such_a_task_book():
    """RUN-ORDER-KEPT"""
    reference = Orders()
    await reference.run(watched_shipment(reference), **{"quote north": 1})
    records = await reference.records()
    keys = list(records)
    for kept in range(keys.index("book south") + 1, len(keys)):
        shop = Orders()
        await start(shop.store, ORDER)
        writer = await shop.store.checkpointer.claim(ORDER, HOUR, HOUR)
        for key in keys[:kept]:
            await shop.store.checkpointer.record(writer, key, records[key])
        await shop.store.checkpointer.release(writer)
        assert "about to begin 'book north'" in (await shop.work(watched_shipment(shop))).reason
        assert bookings(shop) == []


async def test_a_step_that_has_failed_alone_returns_behind_the_later_calls_too(shop):
    """RUN-ORDER-RETRIED"""
    order = watched_shipment(shop, lambda *_: asyncio.sleep(0.05))
    ended = await shop.run(order, **{"quote north": 1})
    assert (ended, bookings(shop)) == (Finished(["south", "north"]), ["book south"])


async def test_a_retry_does_not_book_while_the_replay_waits_for_a_thread(shop):
    """RUN-ORDER-RETRIED"""
    order = watched_shipment(shop, lambda *_: asyncio.to_thread(time.sleep, 0.05))
    await shop.run(order, **{"quote north": 1})
    assert len(bookings(shop)) == 1


@in_turn(pytest.mark.parametrize("unreached", ["an early answer", "a removed step"]), POLICIES)
async def test_a_record_that_has_not_followed_the_failure_keeps_no_position(shop, unreached):
    """RUN-ORDER-RETRIED"""
    shipping = watched_shipment(shop, without_a_look)

    async def order(run: Run):
        if unreached == "a removed step" and not shop.tried["quote north"]:
            await shop.step(run, "audit")
        quoted = await shipping(run)
        return unreached == "a removed step" or await run.awaiting("paid", bool), quoted

    shop.outages["quote north"] = 1
    await start(shop.store, ORDER)
    await shop.store.checkpointer.supply(ORDER, "paid", True)
    assert await shop.work(order) == Finished([True, ["south", "north"]])
    assert bookings(shop) == ["book south"]


@in_turn(pytest.mark.parametrize("pause", ["timer", "thread"]), POLICIES)
async def test_twin_a_retried_task_goes_on_if_nobody_has_looked_at_it(shop, pause):
    async def order(run: Run):
        async def ask():
            await shop.step(run, "quote")
            await shop.step(run, "save")

        asking = asyncio.create_task(ask())
        await (asyncio.sleep(0.02) if pause == "timer" else asyncio.to_thread(time.sleep, 0.02))
        await shop.step(run, "pack")
        await run.sleep("pickup", 2 * HOUR)
        await asking

    assert await shop.run(order, quote=1) == Finished(None)
    assert shop.done == ["pack", "quote", "save"]


async def test_twin_a_step_with_inner_steps_may_follow_the_failure(shop):
    async def order(run: Run):
        async def ask():
            await shop.step(run, "quote")
            await shop.step(run, "save")

        async def prepare() -> None:
            await shop.step(run, "print")

        asking = asyncio.create_task(ask())
        await without_a_look(shop, run, asking)
        await run.step("prepare", prepare)
        await run.sleep("pickup", 2 * HOUR)
        await asking

    assert await shop.run(order, quote=1) == Finished(None)
    assert shop.done == ["pack", "label", "print", "quote", "save"]


async def test_twin_a_later_deploy_may_add_a_tell_above_a_task_that_has_kept_its_position(shop):
    is_deployed = False

    async def order(run: Run):
        if is_deployed:
            await run.tell("audit", "begun")
        quoting = asyncio.create_task(shop.step(run, "quote"))
        await after_two_steps(shop, run, quoting)
        await run.sleep("pickup", 2 * HOUR)
        await shop.step(run, "ship")
        await run.awaiting("paid", bool)

    assert await shop.run(order, quote=1) is None
    is_deployed = True
    await answer(shop.store, ORDER, "paid", True)
    assert await shop.work(order) == Finished(None)
