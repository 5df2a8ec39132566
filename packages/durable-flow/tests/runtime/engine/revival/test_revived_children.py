"""A revived parent gets its child's new end, and passes each revival on once."""

import asyncio
from contextvars import Context
from functools import partial

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER
from shipments import COUNTED, SECOND, SHIPMENT, Shipments

from durable_conformance.testing import MemoryDurable
from durable_core import Failed, Finished
from durable_flow.runtime import Again, cancel, delete, result, revive, signal, start, status
from durable_split import SplitDurable

DONE = Finished(None)


@pytest.fixture
def shop(monkeypatch, policy):
    return Shipments(monkeypatch, policy)


async def refuse():
    raise ConnectionError("the store is unavailable")


@in_turn(
    pytest.mark.parametrize(("end", "expected"), [("finish", Finished), ("fail", Failed)]), POLICIES
)
async def test_a_child_wakes_a_parent_that_has_looked_too_early(shop, end, expected):
    """RUN-REVIVED-WAKE"""
    await shop.fail()
    shop.outages["ship"] = int(end == "fail")
    shop.around(end, SHIPMENT, before=shop.settle)
    assert isinstance(await shop.revive(ORDER), expected)


async def test_a_cancelled_child_wakes_such_a_parent(shop):
    """RUN-REVIVED-WAKE"""
    shop.functions["shipment"] = shop.ship_and_wait
    await shop.fail()
    await shop.revive(ORDER)
    shop.around("finish", SHIPMENT, before=shop.settle)
    await cancel(shop.store, SHIPMENT, "called off")
    assert "called off" in (await shop.settle()).reason


async def test_a_child_that_has_continued_as_new_wakes_such_a_parent(shop):
    """RUN-REVIVED-WAKE"""

    @shop.define
    async def shipment(run):
        await shop.step(run, await run.input(object) or "ship", retry=COUNTED)
        return Again("pay")

    shop.outages["pay"] = 1
    await shop.fail()
    shop.around("fail", SHIPMENT, before=shop.settle)
    assert "pay is away" in (await shop.revive(ORDER)).reason


async def test_a_parent_looks_again_if_the_wakeup_is_lost(shop):
    """RUN-REVIVED-LOOK"""

    async def look_too_early():
        await shop.settle()
        shop.around("arrive", ORDER, before=refuse)

    await shop.fail()
    shop.around("finish", SHIPMENT, before=look_too_early)
    assert await shop.revive(ORDER) is None
    assert await shop.settle(SECOND) == DONE


@pytest.mark.parametrize("ship", ["ship", "ship_counted"])
@in_turn(pytest.mark.parametrize("does_child_crash", [False, True]), POLICIES)
async def test_a_parent_that_is_revived_before_its_child_has_failed_revives_it(
    shop, ship, does_child_crash
):
    """RUN-REVIVED-LOOK"""

    async def revive_early():
        await shop.settle()
        await shop.revive(ORDER)
        if does_child_crash:
            await shop.lose_claim()

    shop.functions["shipment"] = getattr(shop, ship)
    shop.around("fail", SHIPMENT, before=revive_early)
    await start(shop.store, ORDER)
    assert await shop.settle(HOUR if does_child_crash else SECOND) == DONE


async def test_the_interval_doubles_up_to_an_hour(shop):
    """RUN-REVIVED-LOOK"""
    queue = MemoryDurable(clock=shop.clock)
    shop.store = SplitDurable(
        shop.store.checkpointer, queue.scheduler, monotonic=lambda: shop.clock.now().timestamp()
    )
    shop.functions["shipment"] = shop.ship_and_wait
    await shop.fail()
    await shop.revive(SHIPMENT, ORDER)
    for seconds in 1, *(2**power for power in range(12)), 3600, 3600:
        assert (await status(queue, ORDER)).due == shop.clock.now() + seconds * SECOND
        await shop.settle(seconds * SECOND)


@in_turn(
    pytest.mark.parametrize("revived", [[ORDER], [SHIPMENT, ORDER]], ids=["parent", "both"]),
    POLICIES,
)
async def test_twin_the_parent_of_a_busy_child_takes_few_passes(shop, revived):
    """RUN-REVIVED-LOOK"""

    async def pack() -> None:
        await asyncio.Task(shop.settle(SECOND), context=Context())

    @shop.define
    async def shipment(run):
        await shop.ship(run)
        await shop.store.scheduler.make_due(ORDER)  # as the end of another child would
        for box in range(20):
            await run.step(f"pack {box}", pack)

    await shop.fail()
    assert await shop.revive(*revived) == DONE
    assert shop.passes <= 12


async def test_a_parent_gets_the_end_of_a_child_that_is_still_being_redone_by_hand(shop):
    """RUN-REVIVED-LOOK"""
    shop.functions["shipment"] = shop.ship_and_wait
    await shop.fail()
    await delete(shop.store, SHIPMENT)
    await start(shop.store, SHIPMENT)
    await shop.revive(ORDER)
    await shop.deliver()
    assert await shop.settle(SECOND) == DONE


async def test_a_parent_whose_child_was_deleted_fails_until_it_gets_a_result(shop):
    """RUN-REVIVED-GONE"""
    await shop.fail()
    await delete(shop.store, SHIPMENT)
    assert "'shipment/1' was deleted" in (await shop.revive(ORDER)).reason
    assert await status(shop.store, SHIPMENT) is None
    await shop.store.checkpointer.supply(ORDER, "deliver", "by hand")
    assert await shop.revive(ORDER) == Finished("by hand")


async def test_deleting_a_revived_child_fails_its_parent(shop):
    """RUN-REVIVED-GONE"""
    shop.functions["shipment"] = shop.ship_and_wait
    await shop.fail()
    await shop.revive(ORDER)
    shop.around("delete", SHIPMENT, before=shop.settle)
    await delete(shop.store, SHIPMENT)
    assert "'shipment/1' was deleted" in (await shop.settle()).reason


async def test_a_revival_that_crosses_the_deletion_of_its_child_fails_the_parent(shop):
    """RUN-REVIVED-GONE"""
    checkpointer, queue = shop.store.checkpointer, MemoryDurable(clock=shop.clock)
    shop.store = SplitDurable(
        checkpointer, queue.scheduler, monotonic=lambda: shop.clock.now().timestamp()
    )

    @shop.define
    async def order(run):
        return await run.child("deliver", SHIPMENT, "tea", returns=object)

    @shop.define
    async def shipment(run):
        await run.input(str)
        await shop.ship(run)

    await shop.fail()
    supply = type(checkpointer).supply

    async def supply_after_deletion(self, workflow, *arguments, **options):
        if workflow == SHIPMENT:
            shop.patch.undo()
            await asyncio.Task(delete(shop.store, SHIPMENT), context=Context())
        return await supply(self, workflow, *arguments, **options)

    shop.patch.setattr(type(checkpointer), "supply", supply_after_deletion)
    assert "'shipment/1' was deleted" in (await shop.revive(ORDER)).reason


async def test_a_revival_is_not_kept_for_a_later_payment(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_wait_and_pay
    shop.outages["pay"] = 1
    await shop.fail()
    await shop.revive(SHIPMENT, ORDER)
    assert isinstance(await shop.deliver(), Failed)
    assert shop.tried["pay"] == 1
    assert await shop.revive(ORDER) == DONE


async def test_reviving_both_repeats_a_step_once_if_the_child_runs_first(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_counted
    shop.outages["ship"] = 2
    await shop.fail()
    for workflow in SHIPMENT, ORDER:
        await revive(shop.store, workflow, force=workflow != ORDER)
        shop.clock.advance(SECOND)
    assert isinstance(await shop.settle(), Failed)
    assert shop.tried["ship"] == 2
    assert await shop.revive(ORDER) == DONE


async def test_a_payment_that_first_fails_while_its_revived_parent_is_queued_begins_once(shop):
    """RUN-REVIVED-ONCE"""
    shop.functions["shipment"] = shop.ship_wait_and_pay
    shop.outages["pay"] = 1
    await shop.fail()
    for workflow in SHIPMENT, ORDER:
        await revive(shop.store, workflow, force=workflow != ORDER)
        shop.clock.advance(SECOND)
    assert isinstance(await shop.deliver(), Failed)
    assert shop.tried["pay"] == 1
    assert await shop.revive(ORDER) == DONE


async def test_a_revival_keeps_its_time_on_the_way_to_a_grandchild(shop):
    """RUN-REVIVED-ONCE"""

    @shop.define
    async def shipment(run):
        await run.child("send", "parcel/1", returns=object)

    shop.functions["parcel"] = shop.ship_counted
    shop.outages["ship"] = 2
    await shop.fail(SECOND)
    for workflow in "parcel/1", ORDER:
        await revive(shop.store, workflow, force=workflow != ORDER)
        shop.clock.advance(SECOND)
    assert isinstance(await shop.settle(), Failed)
    assert shop.tried["ship"] == 2
    assert await shop.revive(ORDER) == DONE


@pytest.mark.parametrize("is_by_store", [False, True])
@in_turn(pytest.mark.parametrize("ship_outages", [0, 1]), POLICIES)
async def test_one_revival_pays_once_although_the_parent_crashes(shop, is_by_store, ship_outages):
    """RUN-REVIVED-ONCE"""

    @shop.define
    async def shipment(run):
        await shop.ship(run)
        await shop.step(run, "pay", retry=COUNTED)

    shop.outages["ship"] = ship_outages
    shop.outages["pay"] = 9
    await shop.fail()
    shop.tried.clear()
    shop.around("revive", SHIPMENT, after=shop.lose_claim)
    await (shop.store.revive if is_by_store else partial(revive, shop.store))(ORDER)
    assert isinstance(await shop.settle(HOUR), Failed)
    assert shop.tried["pay"] == 1


async def test_a_cancellable_loser_that_was_revived_by_hand_is_cancelled(shop):
    """RUN-CHILD-CANCELLABLE"""

    @shop.define
    async def order(run):
        child = asyncio.create_task(shop.order(run, cancellable=True))
        fetched = asyncio.create_task(run.awaiting("fetched", bool))
        await asyncio.wait([child, fetched], return_when=asyncio.FIRST_COMPLETED)
        if not child.cancel():
            await child
        await run.awaiting("closed", bool)

    shop.functions["shipment"] = shop.ship_and_wait
    await shop.fail()
    await shop.revive(SHIPMENT, ORDER)
    await signal(shop.store, ORDER, "fetched", True)
    await shop.settle()
    assert (await result(shop.store, SHIPMENT)).cancelled
