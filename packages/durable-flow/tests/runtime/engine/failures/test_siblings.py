"""A plain `gather` fails while another branch has a step in its `finally`."""

import asyncio
from contextlib import suppress
from itertools import count

import pytest
from combining import POLICIES, in_turn
from killing import World
from orders import HOUR, ORDER, Orders

from durable_core import Failed, Finished, GiveUp, Retry
from durable_flow import workflow
from durable_flow.runtime import cancel, result, revive, signal, start

CANCELLED = Failed("enough", cancelled=True)
LATER = Retry(attempts=2, first=HOUR, most=HOUR)


class Shop(Orders):
    error = GiveUp
    is_fixed = False
    cleanup_retry = LATER

    async def rent(self, run, what="van"):
        try:
            await self.step(run, f"rent {what}")
            await run.awaiting(f"done {what}", bool)
        finally:
            await self.step(run, f"give back {what}", retry=self.cleanup_retry)

    async def check(self, run):
        await run.sleep("check", HOUR)
        if not self.is_fixed:
            raise self.error("no stock")

    async def order(self, run):
        await asyncio.gather(self.rent(run), self.check(run))


@pytest.fixture
def shop(policy):
    return Shop(policy)


@pytest.mark.parametrize("outages", [0, 1])
@in_turn(pytest.mark.parametrize("is_def", [False, True]), POLICIES)
async def test_the_cleanup_runs_before_give_up_ends_the_workflow(shop, outages, is_def):
    """RUN-SIBLING-CLEANUP"""

    @workflow(name="order")
    def blocking(run):
        run.call(shop.order)

    shop.outages["give back van"] = outages
    assert await shop.run(blocking if is_def else shop.order) == Failed("no stock")
    assert shop.done == ["rent van", "give back van"]


async def test_a_cleanup_without_a_policy_is_retried(shop):
    """RUN-SIBLING-CLEANUP"""
    shop.cleanup_retry = None
    assert await shop.run(shop.order, **{"give back van": 1}) == Failed("no stock")
    assert shop.done == ["rent van", "give back van"]


async def test_a_failure_of_the_cleanup_is_the_reason(shop):
    """RUN-SIBLING-CLEANUP"""
    ended = await shop.run(shop.order, **{"give back van": 2})
    assert "give back van" in ended.reason


async def test_fixed_code_does_not_go_on_after_the_cleanup(shop):
    """RUN-SIBLING-CLEANUP, RUN-RETRY-HANDLER"""
    await shop.run(shop.order)
    shop.is_fixed = True
    await revive(shop.store, ORDER)
    assert await shop.work(shop.order) is None
    assert "is held at 'give back van'" in await shop.held()


@in_turn(pytest.mark.parametrize("hours", [1, 12], ids=["waiting", "failed"]), POLICIES)
async def test_twin_a_cancellation_cleans_up_once(shop, hours):
    """RUN-SIBLING-CLEANUP"""
    await start(shop.store, ORDER)
    await shop.work(shop.order, hours=hours)
    shop.clock.advance(HOUR)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(shop.order) == CANCELLED
    assert shop.done == ["rent van", "give back van"]


async def test_give_up_may_follow_the_exception_of_a_step(shop):
    """RUN-SIBLING-CLEANUP"""

    async def ship(run):
        await run.sleep("check", HOUR)
        with suppress(ConnectionError):
            return await shop.step(run, "ship")
        raise GiveUp("not shipped")

    async def order(run):
        await asyncio.gather(shop.rent(run), ship(run))

    assert await shop.run(order, ship=1) == Failed("not shipped")
    assert shop.done == ["rent van", "give back van"]


@pytest.mark.parametrize("outages", [0, 1])
@in_turn(pytest.mark.parametrize("is_cancelled", [False, True]), POLICIES)
async def test_after_a_bug_it_is_left_to_a_cancellation_or_a_retry(shop, is_cancelled, outages):
    """RUN-SIBLING-CLEANUP"""
    shop.error = KeyError
    assert "no stock" in (await shop.run(shop.order, **{"give back van": outages})).reason
    assert shop.done == ["rent van"]
    if is_cancelled:
        await cancel(shop.store, ORDER, "enough")
    else:
        shop.is_fixed = True
        await revive(shop.store, ORDER)
        await signal(shop.store, ORDER, "done van", True)
    assert await shop.work(shop.order) == (CANCELLED if is_cancelled else Finished(None))
    assert shop.done == ["rent van", "give back van"]


async def test_nested_branches_clean_up_once(shop):
    """RUN-SIBLING-CLEANUP"""

    async def in_group(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(shop.rent(run, "a"))

    async def gathered(run):
        await asyncio.gather(shop.rent(run, "b"), shop.rent(run, "c"))

    async def watched(run):
        await asyncio.wait([asyncio.create_task(shop.rent(run, "d"))])

    async def order(run):
        await asyncio.gather(in_group(run), gathered(run), watched(run), shop.check(run))

    shop.outages.update({f"give back {what}": 1 for what in "abcd"})
    assert await shop.run(order) == Failed("no stock")
    assert sorted(shop.done[4:]) == [f"give back {what}" for what in "abcd"]


async def test_twin_a_shielded_loop_goes_on_and_does_not_hold_up_the_failure(shop):
    """RUN-SIBLING-CLEANUP"""

    async def renew(run):
        for number in count():
            await run.sleep(f"pause {number}", HOUR * 1.5)
            await shop.step(run, f"renew {number}")

    async def order(run):
        await asyncio.gather(asyncio.shield(renew(run)), shop.rent(run), shop.check(run))

    assert await shop.run(order, **{"give back van": 1}) == Failed("no stock")
    assert sorted(shop.done) == ["give back van", "renew 0", "rent van"]


@in_turn(pytest.mark.parametrize("has_cleanup", [False, True]), POLICIES)
async def test_twin_a_child_beside_the_failure_keeps_running(shop, has_cleanup):
    """RUN-SIBLING-CLEANUP"""

    async def order(run):
        if run.workflow != ORDER:
            return await run.sleep("work", 3 * HOUR)
        part = run.child("part", "order/part", returns=object)
        return await asyncio.gather(part, shop.order(run) if has_cleanup else shop.check(run))

    assert await shop.run(order) == Failed("no stock")
    shop.clock.advance(3 * HOUR)
    await shop.work(order)
    assert await result(shop.store, "order/part") == Finished(None)


async def test_no_crash_loses_the_cleanup():
    """RUN-SIBLING-CLEANUP"""
    for writes in count():
        shop = Shop(None)
        functions = {"order": shop.order}
        with pytest.MonkeyPatch.context() as patch:
            world = World(patch)
            await start(world.store, ORDER)
            await world.run_worker(functions)
            has_died = await world.run_worker(functions, writes)
            assert (await world.settle(functions, ORDER)).reason.startswith("no stock")
        assert set(shop.done) == {"rent van", "give back van"}
        if not has_died:
            assert writes > 1
            return
