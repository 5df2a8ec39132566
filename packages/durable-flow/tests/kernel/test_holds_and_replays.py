"""`run.hold` and `limit=`, where one pass replays the function or a cancellation waits."""

import asyncio
from contextlib import suppress

import pytest
from hold_bench import HOUR, LOCK, MINUTE, SECOND, Shop

from durable_core import Cancelled, Finished, GiveUp, Run, StepFailed, cancel, start
from durable_flow.limit import Limit


@pytest.fixture
def shop():
    return Shop()


async def test_a_step_that_outlasts_its_block_and_its_replay_keeps_the_slot(shop):
    """RUN-HOLD-LEAVE: the skipped cleanup has the function replayed while "slow" runs."""
    may_end = asyncio.Event()

    async def slow() -> None:
        await may_end.wait()

    async def look() -> list[str]:
        holders = await shop.holders()
        may_end.set()
        return holders

    @shop.add
    async def order(run: Run) -> list[str]:
        with suppress(OSError):
            async with run.hold("lock", LOCK):
                task = asyncio.create_task(run.step("slow", slow))
                await shop.step(run, "read")
        with suppress(OSError):
            try:
                await shop.step(run, "write")
            finally:
                await shop.step(run, "release")
        holders = await run.step("look", look)
        await task
        await run.awaiting("go", bool)
        return holders

    shop.broken = {"write"}
    await shop.start("order/1")
    assert await shop.store.limits() == []
    await shop.go("order/1")
    assert await shop.result("order/1") == Finished(["order/1"])


async def test_a_branch_keeps_its_slot_for_a_cleanup_that_was_skipped(shop):
    """RUN-HOLD-LEAVE"""

    async def start_rival() -> None:
        await start(shop.store, "other/1")

    async def update(run: Run) -> list[str]:
        holders = []
        with suppress(OSError):
            async with run.hold("lock", LOCK):
                await run.step("rival", start_rival)
                try:
                    await shop.step(run, "write")
                finally:
                    holders = await run.step("release", shop.holders, returns=list[str])
        return holders

    @shop.add
    async def order(run: Run) -> list[str]:
        holders, _ = await asyncio.gather(update(run), run.sleep("later", HOUR))
        return holders

    shop.broken = {"write"}
    await shop.start("order/1")
    assert shop.done == ["other/1 in"]
    await shop.settle(HOUR)
    assert await shop.result("order/1") == Finished(["order/1"])


async def test_a_waiter_keeps_its_position_while_the_worker_retries_another_step(shop):
    """RUN-STEP-WITHDRAW"""

    @shop.add
    async def order(run: Run) -> None:
        await asyncio.gather(shop.step(run, "write", limit=LOCK), shop.step(run, "mail"))

    shop.broken = {"mail"}
    await shop.start("other/1", "order/1", "other/2")
    await shop.settle(10 * SECOND)
    assert await shop.waiters() == ["order/1", "other/2"]
    shop.broken.clear()
    await shop.go("other/1")
    await shop.settle(MINUTE)
    assert shop.done[:3] == ["other/1 in", "order/1 write", "other/2 in"]


async def test_a_block_that_a_deploy_adds_before_recorded_steps_may_not_be_cancelled(shop):
    is_deployed = False

    @shop.add
    async def order(run: Run) -> None:
        if is_deployed:
            async with run.hold("lock", Limit("new", at_once=1)):
                pass
        await shop.step(run, "read")
        with suppress(Cancelled):
            await run.awaiting("go", bool)

    await shop.start("order/1")
    is_deployed = True
    await cancel(shop.store, "order/1")
    await shop.settle()
    assert "run.patched" in (await shop.store.failure("order/1")).reason


async def test_a_dismissed_holder_keeps_the_slot_for_the_cleanup_of_its_child(shop):
    """RUN-HOLD-CHILDREN: its code no longer comes to the child."""

    @shop.add
    async def region(run: Run) -> None:
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            await run.awaiting("undo", bool)
            raise

    @shop.add
    async def deploy(run: Run) -> None:
        if "deploy" in shop.broken:
            raise GiveUp("a bug")
        async with run.hold("lock", LOCK):
            await run.child("region", "region/1", returns=object)

    await shop.start("deploy/1", "other/1")
    shop.broken = {"deploy"}
    await cancel(shop.store, "deploy/1")
    await shop.settle()
    assert "--dismiss" in (await shop.result("deploy/1")).reason
    await cancel(shop.store, "deploy/1", dismiss=True)
    await shop.settle(HOUR)
    assert shop.done == []
    await shop.go("region/1", "undo")
    assert shop.done == ["other/1 in"]


async def test_a_cleanup_that_waits_for_a_siblings_slot_lets_the_sibling_be_cancelled(shop):
    """RUN-HOLD-CANCEL: it has begun before the cancellation."""

    @shop.add
    async def order(run: Run) -> None:
        async def cleaning() -> None:
            try:
                await shop.step(run, "write", failures=(OSError,))
            except StepFailed:
                async with run.hold("for the cleanup", LOCK):
                    await shop.step(run, "undo")

        async def holding() -> None:
            async with run.hold("lock", LOCK):
                await run.awaiting("never", bool)

        await asyncio.gather(holding(), cleaning())

    shop.broken = {"write"}
    await shop.start("order/1")
    await cancel(shop.store, "order/1")
    await shop.settle()
    assert shop.done == ["order/1 undo"]
    assert (await shop.result("order/1")).cancelled
    assert await shop.store.limits() == []
