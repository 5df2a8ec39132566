"""What `delete` of a parent means for that parent, and for a later workflow with its id."""

import asyncio
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from shop import Shop

from durable_core import Cancelled, Finished, GiveUp, StepFailed
from durable_flow.runtime import Run, answer, cancel, delete, start, status

MINUTE = timedelta(minutes=1)


class Shipping(Shop):
    """An order has a shipment, which has a label. `returns` is what a cancelled shipment does."""

    def __init__(self, *, returns=False, waits_in_cleanup=False):
        super().__init__()
        self.keys = []

        async def order(run: Run):
            try:
                return await run.child("ship", "shipment/1", returns=str)
            except StepFailed:
                await run.step("fallback", self.note, "sent by post")

        async def shipment(run: Run):
            await run.step("book", self.keys.append, run.idempotency_key("book"), returns=object)
            try:
                return await run.child("label", "label/1", returns=str)
            except Cancelled:
                if waits_in_cleanup:
                    await run.awaiting("confirmed", bool)
                await run.step("undo", self.note, "booking undone")
                if returns:
                    return "undone"
                raise

        async def label(run: Run):
            return await run.awaiting("text", str)

        self.bodies = [order, shipment, label]

    async def run(self, **options):
        for _ in range(2):
            await self.settle(self.bodies, MINUTE, **options)

    async def begin(self):
        await start(self.store, "order")
        await self.run()


@pytest.mark.parametrize("returns", [False, True])
async def test_a_parent_does_not_act_on_a_child_that_its_deletion_cancels(monkeypatch, returns):
    """RUN-CHILD-DELETED: a worker runs both before the parent's records are gone."""
    shop = Shipping(returns=returns)
    await shop.begin()
    count = len(await shop.store.checkpointer.load("order"))
    real = shop.store.delete

    async def slowly(workflow):
        await shop.run()
        assert await shop.result("order") is None
        return await real(workflow)

    monkeypatch.setattr(shop.store, "delete", slowly)
    assert await delete(shop.store, "order") == count + 1  # with the end of its child
    assert shop.log == ["booking undone"]
    assert await status(shop.store, "order") is None


async def test_a_parent_starts_no_child_during_its_deletion(monkeypatch):
    """RUN-CHILD-DELETE-RACE: its first pass begins after `delete` has read the history."""
    shop = Shipping()
    await start(shop.store, "order")
    real = shop.store.delete

    async def slowly(workflow):
        await shop.run()
        return await real(workflow)

    monkeypatch.setattr(shop.store, "delete", slowly)
    assert await delete(shop.store, "order") == 1
    assert await status(shop.store, "shipment/1") is None


@pytest.mark.parametrize("has_excerpts", [True, False])
async def test_a_child_that_a_running_pass_starts_during_the_deletion_is_cancelled(
    has_excerpts, monkeypatch
):
    """RUN-CHILD-DELETE-RACE: the pass is in a step until `delete` has last read the history."""
    shop = Shipping()
    if not has_excerpts:
        monkeypatch.delattr(type(shop.store.checkpointer), "excerpt")
    in_step, go_on = asyncio.Event(), asyncio.Event()

    async def pack():
        in_step.set()
        await go_on.wait()

    async def order(run: Run):
        await run.step("pack", pack, returns=object)
        await run.child("label", "label/1", returns=str)

    shop.bodies[0] = order
    await start(shop.store, "order")
    working = asyncio.create_task(shop.settle(shop.bodies))
    await in_step.wait()
    real = shop.store.delete

    async def slowly(workflow):
        go_on.set()
        await working
        return await real(workflow)

    monkeypatch.setattr(shop.store, "delete", slowly)
    await delete(shop.store, "order")
    await shop.run()
    assert (await shop.result("label/1")).cancelled


async def test_a_parent_whose_deletion_was_interrupted_says_so_and_can_be_cancelled(
    monkeypatch, caplog
):
    shop = Shipping()
    await shop.begin()

    async def refuse(workflow):
        raise ConnectionError

    monkeypatch.setattr(shop.store, "delete", refuse)
    with pytest.raises(ConnectionError):
        await delete(shop.store, "order")
    await shop.run()
    assert "delete it again" in caplog.text
    await cancel(shop.store, "order")
    await shop.run()
    assert (await shop.result("order")).cancelled


@pytest.mark.parametrize("returns", [False, True])
@in_turn(pytest.mark.parametrize("is_at_once", [False, True]), POLICIES)
async def test_a_parent_that_is_started_again_gets_new_children(is_at_once, returns, policy):
    """RUN-CHILD-DELETED: also if the old ones have yet to clean up."""
    shop = Shipping(returns=returns)
    await shop.begin()
    await delete(shop.store, "order")
    if not is_at_once:
        await shop.run()
    await start(shop.store, "order")
    await shop.run(cache=policy)
    await answer(shop.store, "label/1", "text", "shipped")
    await shop.run(cache=policy)
    assert await shop.result("order") == Finished("shipped")
    assert shop.log == ["booking undone"]
    assert len(set(shop.keys)) == 2


@pytest.mark.parametrize("has_cleaned_up", [False, True])
async def test_a_parent_that_waits_for_the_cleanup_of_an_old_child_can_be_cancelled(has_cleaned_up):
    shop = Shipping(waits_in_cleanup=True)
    await shop.begin()
    await delete(shop.store, "order")
    await shop.begin()
    if has_cleaned_up:
        await answer(shop.store, "shipment/1", "confirmed", True)
        await shop.settle(shop.bodies)
    await cancel(shop.store, "order")
    await shop.run()
    assert (await shop.result("order")).cancelled
    assert len(shop.keys) == 1


async def test_a_child_that_had_finished_keeps_its_result():
    """RUN-CHILD-DELETED: it does not run twice."""
    shop = Shipping()
    await shop.begin()
    await answer(shop.store, "label/1", "text", "shipped")
    await shop.run()
    await delete(shop.store, "order")
    await shop.begin()
    assert await shop.result("order") == Finished("shipped")
    assert len(shop.keys) == 1


async def test_a_parent_that_is_cancelled_before_it_meets_its_finished_child_ends():
    shop = Shipping()
    await shop.begin()
    await answer(shop.store, "label/1", "text", "shipped")
    await shop.run()
    await delete(shop.store, "order")
    await start(shop.store, "order")
    await cancel(shop.store, "order")
    await shop.run()
    assert (await shop.result("order")).cancelled


@pytest.mark.slow
async def test_a_fan_out_that_is_started_again_runs_only_its_unfinished_children():
    """RUN-CHILD-DELETED: also if they are divided among groups."""
    shop = Shop()
    blocked = {7, 55}

    async def page(run: Run):
        number = await run.input(int)
        if number in blocked:
            await run.awaiting("never", bool)
        await run.step("read", shop.note, number)
        return number

    async def book(run: Run):
        return await run.children("page", "page", range(60), returns=int, at_once=4)

    await start(shop.store, "book")
    await shop.settle([book, page])
    await delete(shop.store, "book")
    await shop.settle([book, page])
    blocked.clear()
    await start(shop.store, "book")
    await shop.settle([book, page])
    assert await shop.result("book") == Finished(list(range(60)))
    assert sorted(shop.log) == list(range(60))


async def test_a_child_that_finished_without_receiving_the_cancellation_keeps_its_result():
    """RUN-CHILD-DELETED"""
    shop = Shop()

    async def book() -> str:
        await shop.note("booked")
        await delete(shop.store, "order")
        return "receipt"

    async def shipment(run: Run):
        return await run.step("book", book)

    async def order(run: Run):
        return await run.child("ship", "shipment/1", returns=str)

    for _ in range(2):
        await start(shop.store, "order")
        await shop.settle([order, shipment])
    assert (await shop.result("order"), shop.log) == (Finished("receipt"), ["booked"])


async def test_a_parent_does_not_wait_for_an_old_child_whose_cleanup_has_failed():
    """RUN-CHILD-DELETED"""
    shop = Shop()

    async def shipment(run: Run):
        try:
            await run.awaiting("sent", bool)
        except Cancelled:
            raise GiveUp("cannot undo") from None

    async def order(run: Run):
        try:
            await run.child("ship", "shipment/1", returns=str)
        except StepFailed as failed:
            return failed.message

    for request in (start, delete, start):
        await request(shop.store, "order")
        await shop.settle([order, shipment])
    assert "cannot undo" in (await shop.result("order")).value


async def test_a_cancellable_call_that_waits_for_an_old_child_can_be_cancelled():
    """RUN-CHILD-DELETED, RUN-CHILD-CANCELLABLE: the old child goes on with its cleanup."""
    shop = Shipping(waits_in_cleanup=True)
    await shop.begin()
    await delete(shop.store, "order")
    await shop.run()

    async def order(run: Run):
        call = run.child("ship", "shipment/1", returns=str, cancellable=True)
        shipping = asyncio.ensure_future(call)
        await run.step("think", asyncio.sleep, 0.01, returns=object)
        shipping.cancel()
        await run.sleep("pause", MINUTE)

    shop.bodies[0] = order
    await shop.begin()
    assert await shop.result("order") == Finished(None)
    await answer(shop.store, "shipment/1", "confirmed", True)
    await shop.run()
    assert shop.log == ["booking undone"]


async def test_the_refusal_of_a_used_id_names_the_call_that_has_used_it():
    """RUN-CHILD"""
    shop = Shop()

    async def label(run: Run):
        return "printed"

    async def order(run: Run):
        for name, child in ("first", "label/1"), ("second", "label/2"), ("third", "label/2"):
            await run.child(name, child, returns=str)

    await start(shop.store, "order")
    await shop.settle([order, label])
    assert "which 'second' has started before" in (await shop.result("order")).reason
