"""A deploy refuses an order that may have shipped. Following the saga's advice completes it."""

import pytest
from combining import in_turn
from saga_shop import Checkout
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Finished, GiveUp
from durable_flow._saga.finish_records import BLOCKED
from durable_flow.runtime import revive, signal, status
from durable_flow.runtime.history._refusals import FIRST_REFUSAL, Refusal


async def refuse(shop, run):
    raise GiveUp("fraud")


async def check_and_refuse(shop, run):
    await shop.step(run, "screen")
    raise GiveUp("fraud")


async def fail_a_step(shop, run):
    shop.down.add("screen")
    await shop.step(run, "screen")


async def cut_off():
    shop = Checkout()
    shop.durations["ship"] = 40
    await shop.run_order()
    shop.durations.clear()
    return shop


async def retrying():
    shop = Checkout(down=["ship"])
    await shop.run_order()
    shop.down.clear()
    return shop


async def signalled(timeout=None, once=None):
    shop = Checkout()
    shop.dispatch = lambda run, saga: saga.finish_on("shipped", bool, timeout=timeout)
    await shop.run_order()
    await signal(shop.store, ORDER, "shipped", True, once=once)
    return shop


def signalled_in_time():
    return signalled(seconds(10_000))


def signalled_with_id():
    return signalled(once="event 1")


async def block(shop, change):
    shop.above = lambda run: change(shop, run)
    async with shop.worker():
        assert await shop.after(100) is None
    reason = (await status(shop.store, ORDER)).reason
    assert "restore the code" in reason or "Roll back" in reason


@in_turn(
    pytest.mark.parametrize(
        "at_finish", [cut_off, retrying, signalled, signalled_in_time, signalled_with_id]
    ),
    pytest.mark.parametrize("change", [refuse, check_and_refuse, fail_a_step]),
    pytest.mark.parametrize("remedy", ["rollback", "patch"]),
)
@in_virtual_time
async def test_a_rollback_or_a_patch_completes_the_order(remedy, change, at_finish):
    """RUN-SAGA-BLOCKED"""

    async def patched(run):
        if await run.patched("screen"):
            await change(shop, run)

    shop = await at_finish()
    await block(shop, change)
    shop.above = patched if remedy == "patch" else None
    async with shop.worker():
        assert await shop.after(700) == Finished(None)
    assert shop.books[-1] == "invoice"
    assert "refund" not in shop.books


@in_virtual_time
async def test_a_plain_retry_completes_an_order_whose_rollback_has_stored_a_refusal():
    """RUN-SAGA-BLOCKED"""

    async def fail(run):
        raise KeyError("address")

    shop = await signalled()
    await block(shop, refuse)
    shop.above = fail
    async with shop.worker():
        assert await shop.after(700) is not None
    refusal = Refusal((), BLOCKED, failure="HandlerLeft")
    await shop.store.checkpointer.supply(ORDER, FIRST_REFUSAL, refusal.as_record())

    shop.above = None
    assert await revive(shop.store, ORDER)
    async with shop.worker():
        assert await shop.after(5) == Finished(None)
