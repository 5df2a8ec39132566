"""Ordinary recoveries, whose results the rules for revived children must not change."""

import asyncio
from contextlib import suppress
from functools import partial

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER
from shipments import COUNTED, ONCE, SECOND, SHIPMENT, Shipments

from durable_conformance.testing import MemoryDurable
from durable_core import Cancelled, Failed, Finished, GiveUp, StepFailed
from durable_flow.runtime import Again, cancel, delete, revive, signal, start, status, workflows
from durable_split import SplitDurable

DONE = Finished(None)


@pytest.fixture
def shop(monkeypatch, policy):
    return Shipments(monkeypatch, policy)


# Wakeups


async def test_twin_the_parent_of_a_waiting_child_stays_idle(shop):
    """RUN-REVIVED-LOOK"""
    shop.functions["shipment"] = shop.ship_and_wait
    await shop.fail()
    await shop.revive(SHIPMENT, ORDER)
    assert await shop.state(ORDER) == "waiting"
    assert await shop.deliver() == DONE


async def test_twin_a_parent_on_a_split_store_takes_few_passes(shop):
    """RUN-REVIVED-LOOK"""
    queue = MemoryDurable(clock=shop.clock).scheduler
    shop.store = SplitDurable(
        shop.store.checkpointer, queue, monotonic=lambda: shop.clock.now().timestamp()
    )
    shop.functions["shipment"] = shop.ship_and_wait
    await shop.fail()
    await shop.revive(SHIPMENT, ORDER)
    shop.passes = 0
    await shop.settle(*[HOUR / 12] * 24)
    assert shop.passes <= 6
    assert await shop.deliver() == DONE


async def test_twin_a_parent_rests_after_it_stops_waiting_for_a_running_child(shop):
    """RUN-REVIVED-LOOK"""

    @shop.define
    async def order(run):
        child = asyncio.create_task(shop.order(run))
        if not is_revived:
            await child
        await run.step("ask a courier", asyncio.sleep, 0.02, returns=object)
        child.cancel()
        await run.awaiting("closed", bool)

    is_revived = False
    await shop.fail()
    is_revived = await revive(shop.store, SHIPMENT, force=True)
    assert await shop.store.begin(SECOND, HOUR)
    await shop.revive(ORDER)
    assert await shop.state(ORDER) == "waiting"


@in_turn(pytest.mark.parametrize("end", ["finish", "fail"]), POLICIES)
async def test_twin_the_first_end_of_a_child_does_not_cut_a_backoff_short(shop, end):
    """RUN-REVIVED-WAKE"""

    @shop.define
    async def order(run):
        with suppress(StepFailed):
            await shop.order(run)
        await shop.step(run, "mail")

    shop.outages["ship"] = int(end == "fail")
    shop.outages["mail"] = 2
    shop.around(end, SHIPMENT, before=shop.settle)
    await start(shop.store, ORDER)
    await shop.settle()
    assert shop.tried["mail"] == 1


# Children without records


async def test_twin_a_child_that_retention_has_removed_is_not_refunded(shop):
    """RUN-REVIVED-GONE"""

    @shop.define
    async def order(run):
        try:
            await shop.order(run)
        except StepFailed as failed:
            if failed.kind == "Failed":
                raise
            await shop.step(run, "refund")

    shop.store = MemoryDurable(clock=shop.clock, retention=HOUR)
    await shop.fail()
    await shop.revive(SHIPMENT)
    await shop.settle(72 * HOUR)
    assert await status(shop.store, SHIPMENT) is None
    await shop.revive(ORDER)
    await shop.store.checkpointer.supply(ORDER, "deliver", None)
    await shop.store.scheduler.make_due(ORDER, revive=True)
    assert await shop.settle() == DONE
    assert shop.done == ["ship"]


async def test_twin_a_parent_takes_the_result_of_a_child_that_was_redone_by_hand(shop):
    """RUN-REVIVED-GONE"""
    shop.functions["shipment"] = shop.ship_and_wait
    await shop.fail()
    await delete(shop.store, SHIPMENT)
    await start(shop.store, SHIPMENT)
    await shop.revive(ORDER)
    await shop.deliver()
    await shop.store.scheduler.make_due(ORDER)
    assert await shop.settle() == DONE


async def test_twin_a_supervisor_replaces_a_deleted_child_under_its_id(shop):
    """RUN-REVIVED-GONE"""

    @shop.define
    async def order(run):
        with suppress(StepFailed):
            return await shop.order(run)
        await run.awaiting("again", bool)
        return Again(None)

    async def begin_again():
        await signal(shop.store, ORDER, "again", True)
        await shop.settle()

    shop.functions["shipment"] = shop.ship_and_wait
    await start(shop.store, ORDER)
    await shop.settle()
    shop.around("delete", SHIPMENT, after=begin_again)
    await delete(shop.store, SHIPMENT)
    assert await shop.deliver() == DONE


async def test_twin_a_revived_child_continues_as_new(shop):
    """RUN-REVIVED-GONE"""

    @shop.define
    async def shipment(run):
        if await run.input(object):
            return await run.awaiting("delivered", bool)
        await shop.ship_counted(run)
        return Again(1)

    await shop.fail()
    assert await shop.revive(SHIPMENT, ORDER) is None
    assert await shop.deliver() == Finished(True)


# What a revival reaches


async def test_twin_a_bulk_revival_finishes_a_family_of_three_levels(shop):
    """RUN-REVIVED-ONCE"""

    @shop.define
    async def parcel(run):
        if run.workflow == "parcel/2":
            await run.sleep("restock", HOUR)
        await shop.ship(run)
        await run.sleep("on the road", HOUR)

    @shop.define
    async def shipment(run):
        calls = [run.child(key, f"parcel/{key}", returns=object) for key in "12"]
        for task in list(map(asyncio.create_task, calls)):
            await task

    shop.outages["ship"] = 2
    await shop.fail(HOUR)
    await shop.revive(*(one.workflow for one in await workflows(shop.store, state="failed")))
    assert await shop.settle(HOUR, HOUR) == DONE


@in_turn(pytest.mark.parametrize("retry", [ONCE, COUNTED]), POLICIES)
async def test_twin_the_next_revival_reaches_a_child_that_was_revived_by_hand(shop, retry):
    """RUN-REVIVED-ONCE"""

    async def track(run):
        await run.sleep("an hour", HOUR)
        await shop.step(run, "track", retry=ONCE)

    @shop.define
    async def order(run):
        await asyncio.gather(shop.order(run), track(run))

    shop.functions["shipment"] = partial(shop.ship_wait_and_pay, retry=retry)
    shop.outages.update(track=1, pay=1)
    await shop.fail()
    await shop.revive(SHIPMENT, ORDER)
    await shop.settle(HOUR)
    await shop.deliver()
    assert await shop.revive(ORDER) == DONE


async def test_twin_a_revival_reaches_a_child_that_was_revived_in_vain_before(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_counted
    shop.outages["ship"] = 2
    await shop.fail(SECOND)
    await shop.revive(SHIPMENT)
    await shop.settle(SECOND)
    assert await shop.revive(ORDER) == DONE


async def test_twin_the_stores_own_revive_reaches_a_child_after_an_earlier_request(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_counted
    shop.outages["ship"] = 2
    await shop.fail()
    for retry in partial(revive, shop.store), shop.store.revive:
        assert await retry(ORDER)
        shop.clock.advance(SECOND)
        ended = await shop.settle()
    assert ended == DONE


async def test_twin_each_revival_reaches_a_grandchild(shop):
    """RUN-REVIVED-ONCE"""

    @shop.define
    async def shipment(run):
        await run.child("send", "parcel/1", returns=object)

    shop.functions["parcel"] = shop.ship_counted
    shop.outages["ship"] = 2
    await shop.fail(SECOND)
    for _ in range(2):
        assert await revive(shop.store, ORDER)
        shop.clock.advance(SECOND)
        ended = await shop.settle(SECOND)
    assert ended == DONE


async def test_twin_an_old_request_does_not_date_the_stores_own_revive(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_wait_and_pay
    shop.outages.update(ship=1, pay=1)
    await shop.fail(SECOND)
    await shop.revive(ORDER)
    shop.clock.advance(SECOND)
    await shop.revive(SHIPMENT)
    await shop.deliver()
    assert await shop.store.revive(ORDER)
    assert await shop.settle() == DONE


async def test_twin_each_revival_of_a_restarted_parent_reaches_its_child(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_counted
    shop.outages["ship"] = 2
    for _ in range(2):
        await shop.store.delete(ORDER)
        await shop.fail()
        ended = await shop.revive(ORDER)
    assert ended == DONE


async def test_twin_a_revival_outlasts_a_parent_that_stops_before_it_revives_its_child(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_counted
    await shop.fail()
    shop.around("revive", SHIPMENT, before=shop.lose_claim)
    await shop.revive(ORDER)
    assert await shop.settle(HOUR) == DONE


async def test_twin_cancel_reaches_a_child_that_was_revived_by_hand(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_wait_and_pay
    await shop.fail()
    await shop.revive(SHIPMENT, ORDER)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.settle() == Failed("enough", cancelled=True)
    assert await shop.state(SHIPMENT) == "finished"


# Failures that have waited for other branches


@in_turn(pytest.mark.parametrize("retry", [ONCE, COUNTED]), POLICIES)
async def test_twin_a_revival_outlasts_a_crash_before_its_first_write(shop, retry):
    """RUN-COLLECTED-CRASH"""

    @shop.define
    async def order(run):
        await shop.step(run, "pay", retry=retry)
        await shop.ship_beside_a_sleep(run)

    await shop.fail(HOUR)
    await revive(shop.store, ORDER)
    await shop.crash_on_delivery()
    assert await shop.settle(HOUR) == DONE


async def test_twin_a_second_cancel_retries_a_cleanup_whose_child_has_waited(shop):
    """RUN-COLLECTED-CRASH"""

    @shop.define
    async def order(run):
        try:
            await run.awaiting("bought", bool)
        except Cancelled:
            await shop.order(run)
            await shop.step(run, "refund")
            raise

    shop.functions["shipment"] = shop.ship_beside_a_sleep
    await start(shop.store, ORDER)
    for _ in range(2):
        await cancel(shop.store, ORDER)
        await shop.settle(HOUR)
    assert shop.done == ["ship", "refund"]


@pytest.mark.parametrize("is_in_child", [False, True])
@in_turn(pytest.mark.parametrize("gives_up", [False, True]), POLICIES)
async def test_twin_cancel_refunds_after_a_failure_that_has_waited(shop, is_in_child, gives_up):
    """RUN-COLLECTED-CRASH"""

    @shop.define
    async def order(run):
        try:
            await (shop.order if is_in_child else shop.ship_beside_a_sleep)(run)
        except StepFailed as failed:
            if gives_up:
                raise GiveUp("not shipped") from failed
            raise
        except Cancelled:
            await shop.step(run, "refund")
            raise

    shop.functions["shipment"] = shop.ship_beside_a_sleep
    await shop.fail(HOUR)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.settle() == Failed("enough", cancelled=True)
    assert shop.done == ["refund"]


async def give_up_or_refund(shop, run):
    try:
        await shop.order(run)
    except StepFailed as failed:
        raise GiveUp("not shipped") from failed
    except Cancelled:
        await shop.step(run, "refund")
        raise


@in_turn(
    pytest.mark.parametrize("earlier", ["succeeded", "recorded failure", "caught in a child"]),
    POLICIES,
)
async def test_twin_cancel_refunds_although_the_child_is_past_a_counted_step(shop, earlier):
    """RUN-COLLECTED-CRASH"""
    shop.functions["order"] = partial(give_up_or_refund, shop)

    @shop.define
    async def insurance(run):
        await shop.step(run, "insure", retry=COUNTED)

    @shop.define
    async def shipment(run):
        with suppress(StepFailed):
            if earlier == "caught in a child":
                await run.child("insure", "insurance/1", returns=object)
            else:
                await shop.step(run, "insure", retry=COUNTED, failures=(OSError,))
        await shop.ship_beside_a_sleep(run)

    shop.outages["insure"] = 0 if earlier == "succeeded" else 1
    await shop.fail(HOUR)
    shop.done.clear()
    await cancel(shop.store, ORDER, "enough")
    assert await shop.settle() == Failed("enough", cancelled=True)
    assert shop.done == ["refund"]


async def test_twin_cancel_refunds_although_a_revived_grandchild_caught_a_counted_step(shop):
    """RUN-COLLECTED-CRASH"""
    shop.functions["order"] = partial(give_up_or_refund, shop)

    @shop.define
    async def parcel(run):
        await shop.ship_beside_a_sleep(run)
        with suppress(StepFailed):
            await shop.step(run, "insure", retry=COUNTED)

    @shop.define
    async def shipment(run):
        await run.child("parcel", "parcel/1", returns=object)
        await shop.step(run, "invoice", retry=ONCE)

    shop.outages.update(insure=1, invoice=1)
    await shop.fail(HOUR)
    assert await shop.revive(ORDER) == Failed("not shipped")
    await cancel(shop.store, ORDER, "enough")
    assert await shop.settle() == Failed("enough", cancelled=True)
    assert shop.done == ["ship", "refund"]


async def test_twin_the_supplied_result_of_a_child_that_has_waited_counts(shop):
    """RUN-COLLECTED-CRASH"""
    shop.functions["shipment"] = shop.ship_beside_a_sleep
    await shop.fail(HOUR)
    await shop.store.checkpointer.supply(ORDER, "deliver", "by hand")
    assert await shop.revive(ORDER) == Finished("by hand")
    assert shop.done == []


@in_turn(pytest.mark.parametrize("deadline", [None, 9 * HOUR]), POLICIES)
async def test_twin_each_revival_reaches_a_failure_that_has_waited(shop, deadline):
    """RUN-COLLECTED-CRASH"""
    shop.functions["shipment"] = shop.ship_beside_a_sleep
    shop.outages["ship"] = 2
    await shop.fail(HOUR, deadline=deadline)
    assert isinstance(await shop.revive(ORDER), Failed)
    assert await shop.store.revive(ORDER)
    assert await shop.settle() == DONE
