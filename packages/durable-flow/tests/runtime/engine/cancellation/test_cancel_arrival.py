"""A cancellation counts from its arrival, however late a worker comes."""

import asyncio
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders
from timed_orders import CANCELLED, TimedOrders
from timed_world import CACHES, W, in_virtual_time, seconds

from durable_conformance.testing import replay
from durable_core import Cancelled, Finished, GiveUp
from durable_flow.runtime import Worker, cancel, result, signal, start

SECOND = timedelta(seconds=1)


class Shop(Orders):
    async def pay(self, run, item="tea", duration=HOUR):
        await self.step(run, f"charge {item}")
        try:
            await run.sleep(f"cooling off {item}", duration)
        except Cancelled:
            await self.step(run, f"refund {item}")
            raise

    async def pay_twice(self, run):
        await asyncio.gather(self.pay(run, "tea"), self.pay(run, "jam"))

    async def begin(self, order, **options):
        await start(self.store, ORDER, **options)
        await self.settle(order)

    async def settle(self, order):
        await Worker(self.store, cache=self.cache).settle({"order": order})
        return await result(self.store, ORDER)

    async def cancel_after(self, delay):
        """Cancels the order, and lets its sleeps end while no worker runs."""
        self.clock.advance(delay)
        await cancel(self.store, ORDER, "enough")
        self.clock.advance(2 * HOUR)

    @property
    def refunds(self):
        return sorted(what.removeprefix("refund ") for what in self.done if "refund" in what)


@pytest.fixture
def shop(policy):
    return Shop(policy)


async def test_a_late_worker_refunds_for_a_cancellation_in_time(shop):
    """RUN-CANCEL-ARRIVAL"""
    await shop.begin(shop.pay)
    await shop.cancel_after(HOUR / 2)
    assert (await shop.settle(shop.pay), shop.refunds) == (CANCELLED, ["tea"])
    assert await replay(shop.store, ORDER, shop.pay)


async def test_twin_a_cancellation_after_the_end_refunds_nothing(shop):
    """RUN-CANCEL-ARRIVAL"""
    await shop.begin(shop.pay)
    await shop.cancel_after(HOUR + SECOND)
    assert (await shop.settle(shop.pay), shop.refunds) == (Finished(None), [])


@in_turn(
    pytest.mark.parametrize(("deadline", "refunds"), [(HOUR / 2, ["tea"]), (HOUR + SECOND, [])]),
    POLICIES,
)
async def test_a_deadline_counts_from_when_it_has_passed(shop, deadline, refunds):
    """RUN-CANCEL-ARRIVAL"""
    await shop.begin(shop.pay, deadline=deadline)
    shop.clock.advance(2 * HOUR)
    assert await shop.settle(shop.pay) is not None
    assert shop.refunds == refunds


async def test_the_timeout_of_a_wait_does_not_beat_it(shop):
    async def order(run):
        try:
            await run.awaiting("kept", bool, timeout=HOUR, default=True)
        except Cancelled:
            await shop.step(run, "refund tea")
            raise

    await shop.begin(order)
    await shop.cancel_after(HOUR / 2)
    assert (await shop.settle(order), shop.refunds) == (CANCELLED, ["tea"])


async def test_each_parallel_branch_is_refunded_after_an_outage(shop):
    """RUN-CANCEL-ARRIVAL"""
    await shop.begin(shop.pay_twice)
    await shop.cancel_after(HOUR / 2)
    assert (await shop.settle(shop.pay_twice), shop.refunds) == (CANCELLED, ["jam", "tea"])
    assert await replay(shop.store, ORDER, shop.pay_twice)


async def test_only_the_branch_that_was_still_sleeping_is_refunded(shop):
    """RUN-CANCEL-ARRIVAL"""

    async def order(run):
        await asyncio.gather(shop.pay(run, "tea", HOUR / 4), shop.pay(run, "jam"))

    await shop.begin(order)
    await shop.cancel_after(HOUR / 2)
    assert (await shop.settle(order), shop.refunds) == (CANCELLED, ["jam"])


async def test_a_sleep_that_ends_during_the_cleanup_of_another_branch_raises_it(shop):
    """RUN-CANCEL-ARRIVAL"""

    async def slow_refund() -> None:
        shop.clock.advance(HOUR + SECOND)

    async def first(run):
        try:
            await run.sleep("first", HOUR)
        except Cancelled:
            await run.step("slow", slow_refund)
            raise

    async def order(run):
        await asyncio.gather(first(run), shop.pay(run))

    await shop.begin(order)
    await cancel(shop.store, ORDER, "enough")
    assert (await shop.work(order), shop.refunds) == (CANCELLED, ["tea"])


async def test_a_sleep_stays_open_while_a_child_cleans_up(shop):
    """RUN-CANCEL-ARRIVAL"""

    async def ship(run):
        try:
            await run.awaiting("packed", bool)
        except Cancelled:
            await run.awaiting("unpacked", bool)
            raise

    async def tidy(run):
        try:
            await run.sleep("pause", HOUR / 4)
        finally:
            await shop.step(run, "tidy")

    async def order(run):
        await asyncio.gather(shop.pay(run), tidy(run), run.child("ship", "ship/1", returns=object))

    worker = Worker(shop.store, cache=shop.cache)
    await start(shop.store, ORDER)
    await worker.settle({"order": order, "ship": ship})
    await shop.cancel_after(HOUR / 2)
    await worker.settle({"order": order, "ship": ship})
    assert "tidy" in shop.done
    await signal(shop.store, "ship/1", "unpacked", True)
    await worker.settle({"order": order, "ship": ship})
    assert (await result(shop.store, ORDER), shop.refunds) == (CANCELLED, ["tea"])


@in_turn(pytest.mark.parametrize("where", ["cleanup", "shield"]), POLICIES)
async def test_twin_a_sleep_that_has_ended_in_a_cleanup_or_a_shield_returns(shop, where):
    """RUN-CANCEL-ARRIVAL"""

    async def drain(run):
        await run.sleep("drain", HOUR)
        await shop.step(run, "give back")

    async def order(run):
        try:
            if where == "shield":
                await asyncio.shield(drain(run))
        finally:
            if where == "cleanup":
                await drain(run)
        await shop.step(run, "bill")

    await shop.begin(order)
    await shop.cancel_after(HOUR / 2)
    assert (await shop.settle(order), shop.done) == (CANCELLED, ["give back"])


async def test_twin_a_sleep_that_a_pass_has_gone_past_stays_over(shop):
    """RUN-CANCEL-ARRIVAL: the pass has yet to notice the cancellation."""

    async def interrupt() -> None:
        await cancel(shop.store, ORDER, "enough")
        shop.clock.advance(SECOND)

    async def order(run):
        await run.step("pack", interrupt)
        await shop.pay(run, duration=timedelta(0))
        await shop.step(run, "ship")
        await run.awaiting("delivered", bool)

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["charge tea", "ship"]


@in_turn(
    pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("cancel_at", [1.1, 4.9, 5.1])
)
@pytest.mark.parametrize("crash_at", [None, 2, 7])
@in_virtual_time
async def test_a_sleep_that_ends_beside_a_running_step_raises_it(cancel_at, crash_at, cache):
    """RUN-CANCEL-ARRIVAL"""
    shop = TimedOrders(cache)

    async def pay(run):
        try:
            await run.sleep("cooling off", seconds(5))
        except Cancelled:
            await shop.step(run, "refund")
            raise

    async def order(run):
        await asyncio.gather(pay(run), shop.step(run, "export", 10))
        await shop.step(run, "confirm")

    assert await shop.run(order, cancel_at, crash_at=crash_at) == CANCELLED
    assert ("refund" in shop.done) == (cancel_at < 5)
    assert await replay(shop.store, W, order)


# Children


class Family(Shop):
    """Only `work_below` runs the child that pays, so that it can run before its parent."""

    async def begin_family(self, *, levels=1, around=lambda call: call, **options):
        async def parent(run):
            await around(run.child("pay", "pay/1", returns=object, queue="below"))

        async def grandparent(run):
            await run.child("parent", "parent/1", returns=object)

        self.functions = {"order": parent if levels == 1 else grandparent, "parent": parent}
        self.below = Worker(self.store.in_queue("below"), cache=self.cache)
        await start(self.store, ORDER, **options)
        await Worker(self.store).settle(self.functions)
        await self.work_below()

    async def work_below(self):
        await self.below.settle({"pay": self.pay})

    async def work_from_below(self):
        for _ in range(3):
            await self.work_below()
            await Worker(self.store).settle(self.functions)
            self.clock.advance(SECOND)
        return await result(self.store, ORDER)


@pytest.fixture
def family(policy):
    return Family(policy)


@pytest.mark.parametrize("levels", [1, 2])
@in_turn(pytest.mark.parametrize("by_deadline", [False, True]), POLICIES)
async def test_a_childs_sleep_does_not_beat_its_parents_cancellation(family, levels, by_deadline):
    """RUN-CANCEL-ARRIVAL-CHILD"""
    await family.begin_family(levels=levels, deadline=HOUR / 2 if by_deadline else None)
    if not by_deadline:
        await cancel(family.store, ORDER, "enough")
    family.clock.advance(2 * HOUR)
    assert (await family.work_from_below()).cancelled
    assert family.refunds == ["tea"]


@pytest.mark.parametrize("cache", CACHES)
@in_virtual_time
async def test_a_cached_child_waits_for_its_parents_cancellation(cache):
    """RUN-CANCEL-ARRIVAL-CHILD"""
    shop = TimedOrders(cache)

    async def order(run):
        await run.child("room", "room/1", returns=str, queue="below")

    await start(shop.store, W)
    await Worker(shop.store).settle({"w": order})
    async with Worker(shop.store.in_queue("below"), cache=cache).running({"room": shop.room}):
        await asyncio.sleep(1)
        await cancel(shop.store, W, "enough")
        await asyncio.sleep(20)
        async with Worker(shop.store).running({"w": order}):
            assert await result(shop.store, W, wait=seconds(60)) == CANCELLED
    assert shop.done == ["hold", "release"]


async def test_twin_a_childs_sleep_counts_if_it_has_ended_before(family):
    """RUN-CANCEL-ARRIVAL-CHILD"""
    await family.begin_family()
    await family.cancel_after(2 * HOUR)
    assert (await family.work_from_below(), family.refunds) == (Finished(None), [])


async def test_twin_a_shielded_child_goes_on_once_its_parent_has_spared_it(family):
    """RUN-CANCEL-ARRIVAL-CHILD"""
    await family.begin_family(around=asyncio.shield)
    await family.cancel_after(HOUR / 2)
    assert (await family.work_from_below(), family.refunds) == (Finished(None), [])


async def test_twin_a_child_does_not_wait_for_the_deadline_of_a_failed_parent(family):
    """RUN-CANCEL-ARRIVAL-CHILD"""

    async def fail_beside(call):
        paying = asyncio.create_task(call)
        await asyncio.wait([paying], timeout=0.05)
        raise GiveUp("no stock")

    await family.begin_family(around=fail_beside, deadline=HOUR / 2)
    family.clock.advance(SECOND)
    await Worker(family.store).settle(family.functions)
    assert "no stock" in (await result(family.store, ORDER)).reason
    family.clock.advance(2 * HOUR)
    await family.work_below()
    assert await result(family.store, "pay/1") == Finished(None)


async def test_a_child_waits_for_a_parent_without_a_worker_and_logs_that(family, caplog):
    """RUN-CANCEL-ARRIVAL-CHILD"""
    await family.begin_family()
    await cancel(family.store, ORDER, "enough")
    for _ in range(3):
        family.clock.advance(2 * HOUR)
        await family.work_below()
        assert await result(family.store, "pay/1") is None
    assert "no worker has passed on the cancellation of 'order/1'" in caplog.text
    assert (await family.work_from_below(), family.refunds) == (CANCELLED, ["tea"])


@in_turn(pytest.mark.parametrize("levels", [1, 2]), POLICIES)
async def test_a_child_goes_on_if_its_parent_has_spared_it_without_a_note(
    family, levels, monkeypatch
):
    """RUN-CANCEL-ARRIVAL-CHILD: the stored history of a parent may lack that note."""
    record = family.store.checkpointer.record

    async def without_note(holder, key, *rest, **options):
        return await record(holder, key.replace(":spared:", ":library:"), *rest, **options)

    monkeypatch.setattr(family.store.checkpointer, "record", without_note)
    await family.begin_family(levels=levels, around=asyncio.shield)
    await family.cancel_after(HOUR / 2)
    await family.work_from_below()
    family.clock.advance(HOUR)
    assert await family.work_from_below() is not None
    assert (await result(family.store, "pay/1"), family.refunds) == (Finished(None), [])
