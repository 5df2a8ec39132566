"""The rest of a block, once its `Saga.finish` has succeeded."""

import asyncio
from contextlib import suppress
from itertools import count

import pytest
from combining import in_pairs
from saga_shop import Checkout, each_cache
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Failed, Finished, GiveUp
from durable_core.contract import Wait
from durable_flow._saga.records import open_undos
from durable_flow.limit import Limit
from durable_flow.runtime import status
from durable_flow.runtime.hooks.wait import Pause
from durable_flow.runtime.run.current import hooks_of
from durable_flow.saga import Saga, Undone


async def steps(shop, run):
    await run.each("bill", shop.do, ["bill"])
    await run.now("billed")


async def sleep(shop, run):
    await run.sleep("pause", seconds(20))
    await shop.step(run, "bill")


async def child(shop, run):
    await run.child("bill", "billing/1", returns=object)


async def children(shop, run):
    await run.children("bill", "billing", [1, 2, 3], returns=object, at_once=2)


async def branches(shop, run):
    async with asyncio.TaskGroup() as group:
        group.create_task(child(shop, run))
        group.create_task(run.sleep("pause", seconds(20)))
        group.create_task(run.step("beside", shop.do, "bill"))


async def patch(shop, run):
    if await run.patched("bill"):
        await shop.step(run, "bill")


async def hold(shop, run):
    async with run.hold("books", Limit("books", at_once=1)):
        await sleep(shop, run)


async def inner_saga(shop, run):
    with suppress(Undone):
        async with Saga(run) as saga:
            shop.undo(saga, "bill")
            await run.sleep("pause", seconds(20))
            raise GiveUp("no points")


def with_rest(rest):
    shop = Checkout(below=lambda run: rest(shop, run))
    shop.durations.update(ship=10, bill=20)

    @shop.define
    async def billing(run):
        await sleep(shop, run)

    return shop


@in_pairs(
    each_cache,
    pytest.mark.parametrize("after", [5, 15], ids=["in the finish", "below"]),
    pytest.mark.parametrize(
        "rest", [steps, sleep, child, children, branches, patch, hold, inner_saga]
    ),
)
@in_virtual_time
async def test_a_cancel_stops_nothing_below_it(rest, after, cache):
    """RUN-SAGA-PAST"""
    shop = with_rest(rest)
    async with shop.worker(cache=cache):
        await shop.start(after)
        await shop.cancel(1)
        assert await shop.repair() == Finished(None)
    assert shop.books == ("charge", "ship", "bill", "invoice")


@pytest.mark.parametrize("rest", [sleep, child])
@in_virtual_time
async def test_the_deadline_stops_nothing_below_it(rest):
    shop = with_rest(rest)
    async with shop.worker():
        assert await shop.start(90, deadline=seconds(15)) == Finished(None)
    assert shop.books == ("charge", "ship", "bill", "invoice")


@pytest.mark.parametrize("rest", [sleep, child])
@in_virtual_time
async def test_twin_a_cancel_stops_the_rest_of_a_block_without_it(rest):
    shop = with_rest(rest)
    shop.dispatch = lambda run, saga: shop.step(run, "ship")
    async with shop.worker():
        await shop.start(15)
        assert (await shop.cancel()).cancelled
    assert shop.books == ("charge", "ship", "refund")


@in_virtual_time
async def test_the_protection_ends_with_the_block():
    shop = with_rest(sleep)

    @shop.define
    async def order(run):
        await shop.order(run)
        await shop.step(run, "survey")

    async with shop.worker():
        await shop.start(5)
        assert (await shop.cancel(60)).cancelled
    assert shop.books == ("charge", "ship", "bill", "invoice")


@pytest.mark.slow
@in_virtual_time
async def test_an_endless_loop_below_it_can_be_cancelled():
    async def poll(run):
        for number in count():
            await run.step(f"poll {number}", shop.do, "poll")

    shop = Checkout(below=poll)
    async with shop.worker():
        await shop.start(1)
        assert (await shop.cancel(60)).cancelled
    assert shop.books == ("charge", "ship", "poll")


@pytest.mark.parametrize("error", [KeyError, GiveUp])
@in_virtual_time
async def test_no_exception_below_it_undoes_the_block(error, caplog):
    """RUN-SAGA-PAST"""

    async def fail(run):
        raise error("late")

    shop = Checkout(below=fail)
    async with shop.worker():
        assert isinstance(await shop.start(), Failed)
        assert not open_undos(await shop.records())
        assert "owes" not in caplog.text
        assert (await shop.cancel()).cancelled
    assert shop.books == ("charge", "ship")


@in_virtual_time
async def test_giving_up_a_later_step_undoes_nothing_as_the_log_says(caplog):
    shop = Checkout(down=["invoice"])
    async with shop.worker():
        await shop.start(5)
        assert await shop.cancel(5) is None
        assert "Giving up 'invoice' undoes nothing" in caplog.text
        assert (await shop.cancel(give_up="invoice")).cancelled
    assert shop.books == ("charge", "ship")


@in_virtual_time
async def test_a_supplied_value_of_the_wrong_type_undoes_nothing():
    """RUN-SAGA-PAST"""
    shop = Checkout(down=["ship"])
    shop.dispatch = lambda run, saga: shop.finish(saga, returns=int)
    async with shop.worker():
        await shop.start(5)
        await shop.store.checkpointer.supply(ORDER, "ship", "seven")
        assert "NotParsed" in (await shop.after(30)).reason
        assert (await shop.cancel()).cancelled
    assert shop.books == ("charge",)


@in_virtual_time
async def test_no_deploy_undoes_a_block_that_waits_below_it():
    async def new_rule(run):
        raise GiveUp("new rule")

    shop = Checkout(below=lambda run: run.sleep("pause", seconds(40)))
    async with shop.worker():
        await shop.start()
        shop.above = new_rule
        assert await shop.after(30) is None
        assert "new rule" in (await status(shop.store, ORDER)).reason
        assert shop.books == ("charge", "ship")
        shop.above = None
        assert await shop.after(100) == Finished(None)
    assert shop.books == shop.SHIPPED


@in_pairs(
    each_cache,
    pytest.mark.parametrize("down", ["ship", "invoice", "nothing"]),
    pytest.mark.parametrize("is_cancelled", [False, True]),
)
@in_virtual_time
async def test_the_block_runs_to_its_end_although_the_saga_beside_it_is_undone(
    down, is_cancelled, cache
):
    shop = Checkout(below=lambda run: run.sleep("pause", seconds(8)), down=[down])

    async def gift(run):
        async with shop.paid(run, "gift"):
            await run.sleep("screen", seconds(5))
            raise GiveUp("sold out")

    @shop.define
    async def order(run):
        await asyncio.gather(gift(run), shop.order(run))

    async with shop.worker(cache=cache):
        await shop.start(2)
        await (shop.cancel(15) if is_cancelled else shop.after(15))
        assert (await shop.repair()).cancelled == is_cancelled
    assert {*shop.books} == {*shop.SHIPPED, "charge gift", "refund gift"}


@in_virtual_time
async def test_the_wait_of_a_library_below_it_holds_up_no_undo_of_the_saga_beside_it():
    def wait_for_parcel(run):
        hooks = hooks_of(run)

        async def look():
            return Pause(Wait("time", "parcel", hooks.notes.claim.now() + seconds(60), "parcel"))

        return hooks.waits.call("parcel", look)

    shop = Checkout(below=wait_for_parcel)

    async def gift(run):
        async with shop.paid(run, "gift"):
            await run.sleep("screen", seconds(5))
            raise GiveUp("sold out")

    @shop.define
    async def order(run):
        await asyncio.gather(gift(run), shop.order(run))

    async with shop.worker():
        await shop.start(2)
        assert "sold out" in (await shop.after(15)).reason
    assert "refund gift" in shop.books


@pytest.mark.parametrize("is_parent_charging", [False, True])
@in_virtual_time
async def test_a_bug_below_it_in_a_child_runs_only_the_undos_of_the_parent(is_parent_charging):
    shop = Checkout()

    @shop.define
    async def delivery(run):
        async with Saga(run) if is_parent_charging else shop.paid(run) as saga:
            await shop.finish(saga)
            raise KeyError("address")

    @shop.define
    async def order(run):
        async with shop.paid(run) if is_parent_charging else Saga(run):
            await asyncio.shield(run.child("deliver", "delivery/1", returns=object))

    await shop.run_order()
    assert shop.books[:2] == ("charge", "ship")
    assert ("refund" in shop.books) == is_parent_charging
