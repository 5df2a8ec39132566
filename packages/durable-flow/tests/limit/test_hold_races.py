"""A slot stays taken while another pass may rely on it, and is freed only once."""

import asyncio
from contextlib import suppress
from unittest import mock

import pytest
from hold_bench import HOUR, LOCK, MINUTE

from durable_conformance.testing import one_pass
from durable_core import GiveUp
from durable_core.contract import Pass, Slot
from durable_core.errors import Fenced
from durable_flow.limit import Limit
from durable_flow.limit._worker import Holds
from durable_flow.runtime import Run, start, status
from durable_flow.runtime._holds import ended
from durable_flow.runtime.execution.limits import free_abandoned


async def look_for_abandoned(shop):
    (limit,) = await shop.store.limits()
    waiter = Pass("waiter/1", 1, await shop.store.scheduler.now())
    await free_abandoned(shop.store, waiter, Slot(limit.name, "lock", 1, HOUR))


@pytest.mark.parametrize("goes_on", [False, True])
async def test_a_superseded_pass_does_not_free_the_slot(shop, goes_on):
    """RUN-HOLD-ENDS, RUN-HOLD-LEAVE: the later pass may be inside the block."""

    async def order(run: Run) -> None:
        async with run.hold("lock", LOCK):
            await shop.step(run, "in")
            shop.clock.advance(HOUR)
            await shop.store.checkpointer.claim("order/1", HOUR, HOUR)
        if goes_on:
            await run.awaiting("go", bool)

    await start(shop.store, "order/1")
    with pytest.raises(Fenced):
        await one_pass(shop.store, "order/1", order)
    assert await shop.holders() == ["order/1"]


async def test_a_failed_holder_keeps_its_slot_while_somebody_has_claimed_it(shop):
    """RUN-HOLD-ABANDONED"""

    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", LOCK):
            await shop.step(run, "in")
            raise GiveUp("no stock")

    with mock.patch.object(Holds, "release"):  # as an older worker
        await shop.start("order/1")
    holder = await shop.store.checkpointer.claim("order/1", MINUTE, MINUTE)
    await look_for_abandoned(shop)
    assert await shop.holders() == ["order/1"]
    await shop.store.checkpointer.release(holder)
    await look_for_abandoned(shop)
    assert await shop.holders() == []


async def test_a_slot_that_another_waiter_has_just_freed_is_logged_once(shop, monkeypatch, caplog):
    """RUN-HOLD-ABANDONED"""

    async def after_another_waiter(*_):
        monkeypatch.undo()
        await look_for_abandoned(shop)
        return True

    await shop.start("other/1")
    await shop.store.delete("other/1")
    monkeypatch.setattr(ended, "close_bequest", after_another_waiter)
    await look_for_abandoned(shop)
    assert caplog.text.count("had ended, and still held") == 1


async def test_a_waiter_checks_a_limited_number_of_holders_at_a_time(shop, monkeypatch):
    """RUN-HOLD-ABANDONED"""

    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", Limit("shelf", at_once=3)):
            await run.awaiting("go", bool)

    monkeypatch.setattr(ended, "_MOST_CHECKED", 2)
    for number in range(3):
        await shop.start(f"order/{number}")
        await shop.store.delete(f"order/{number}")
    await look_for_abandoned(shop)
    assert len(await shop.holders()) == 1


async def test_a_failing_waiter_whose_block_is_renamed_stays_in_line(shop):
    """RUN-HOLD-UNREACHED"""
    key = "old"

    async def locked(run: Run) -> None:
        async with run.hold(key, LOCK):
            await shop.step(run, "in")

    async def audit() -> None:
        for _ in range(50):  # until the other branch waits
            await asyncio.sleep(0)
        await shop.do("order/1", "audit")

    @shop.add
    async def order(run: Run) -> None:
        audits = ["audit"] if key == "old" else ["audit", "audit again"]
        await asyncio.gather(locked(run), *(run.step(name, audit) for name in audits))

    await shop.start("other/1", "order/1")
    key, shop.broken = "new", {"audit"}
    await shop.store.scheduler.make_due("order/1")
    await shop.settle()
    assert (await status(shop.store, "order/1")).state == "retrying"
    assert await shop.waiters() == ["order/1"]


async def test_a_branch_keeps_its_slot_for_a_cleanup_that_is_postponed(shop):
    """RUN-HOLD-LEAVE: the next pass runs "release" inside the block."""
    holders = []

    async def start_rival() -> None:
        await start(shop.store, "other/1")

    async def update(run: Run) -> None:
        async with run.hold("lock", LOCK):
            await run.step("rival", start_rival)
            try:
                await shop.step(run, "write")
            finally:
                await shop.step(run, "release")

    @shop.add
    async def order(run: Run) -> None:
        async def beat() -> None:  # does what a heartbeat does during a long step
            for _ in range(50):
                await asyncio.sleep(0)
            await run._pass.free_ended_holds()
            holders.append(await shop.holders())

        async def update_or_not() -> None:
            with suppress(OSError):
                await update(run)

        async def update_and_report() -> None:
            await asyncio.create_task(update_or_not())
            await shop.step(run, "report")

        await asyncio.gather(update_and_report(), run.step("long", beat))

    shop.broken = {"write"}
    await shop.start("order/1")
    for _ in range(10):
        await shop.settle(HOUR)
    assert holders == [["order/1"]]
    assert shop.done.index("order/1 release") < shop.done.index("other/1 in")
