"""A fork does not go on from work that its source has taken back."""

import pytest
from saga_shop import Shop
from timed_family import ORDER, send
from timed_world import in_virtual_time, seconds

from durable_core import Finished, StepFailed
from durable_flow.fork import fork
from durable_flow.runtime import cancel, result, signal
from durable_flow.saga import Saga, Undone

COPY = "order/2"


async def by_step(shop, run):
    await shop.step(run, "charge")


async def by_each(shop, run):
    await run.each("charge", shop.do, ["charge"])


async def by_child(shop, run):
    shop.functions["parcel"] = lambda run: shop.step(run, "charge")
    await send(run, "pay")


async def by_signal(shop, run):
    await run.awaiting("paid", bool)


async def after_a_clock(shop, run):
    await run.now("ordered")
    await run.sleep("cool off", seconds(1))
    await shop.step(run, "charge")


def with_saga(pay=by_step):
    shop = Shop(down=["ship"])

    @shop.define
    async def order(run):
        await shop.step(run, "quote")
        try:
            async with Saga(run) as saga:
                shop.undo(saga, "refund")
                await pay(shop, run)
                await shop.step(run, "pack")
                await shop.step(run, "ship")
        except Undone:
            await shop.step(run, "apologize")

    return shop


def with_handler(refund=lambda shop, run: shop.step(run, "refund")):
    shop = Shop(down=["ship"])

    @shop.define
    async def order(run):
        await shop.step(run, "charge")
        try:
            await shop.step(run, "ship")
        except StepFailed:
            await refund(shop, run)
            await shop.step(run, "apologize")
            raise

    return shop


async def refusal_of(shop, before):
    with pytest.raises(ValueError, match="is refused") as refused:
        await fork(shop.store, ORDER, COPY, before=before)
    assert not await shop.store.checkpointer.load(COPY)
    return str(refused.value)


async def work_of_fork(shop, before):
    shop.down.clear()
    shop.done.clear()
    await fork(shop.store, ORDER, COPY, before=before)
    async with shop.worker():
        assert await result(shop.store, COPY, wait=seconds(30)) is not None
    return shop.done


@pytest.mark.parametrize("pay", [by_step, by_each, by_child, by_signal, after_a_clock])
@pytest.mark.parametrize("before", ["pack", "ship", "undo: refund"])
@in_virtual_time
async def test_a_fork_from_inside_an_undone_block_is_refused(before, pay):
    """RUN-FORK-UNDONE"""
    shop = with_saga(pay)
    async with shop.worker():
        await shop.start(5)
        if pay is by_signal:
            await signal(shop.store, ORDER, "paid", True)
        assert await shop.after(5) == Finished(None)
    assert "start a new run" in await refusal_of(shop, before)


@pytest.mark.parametrize("pay", [by_step, after_a_clock])
@in_virtual_time
async def test_a_fork_is_refused_before_a_worker_has_seen_the_cancellation(pay):
    """RUN-FORK-UNDONE"""
    shop = with_saga(pay)
    shop.durations["ship"] = 100
    shop.down.clear()
    await shop.run_order()
    await cancel(shop.store, ORDER)
    assert "it would keep 'charge'" in await refusal_of(shop, "pack")


@pytest.mark.parametrize("pay", [by_step, after_a_clock])
@pytest.mark.parametrize(
    ("before", "work"), [("charge", ["charge", "pack", "ship"]), ("apologize", ["apologize"])]
)
@in_virtual_time
async def test_twin_a_fork_may_begin_above_or_below_an_undone_block(before, work, pay):
    shop = with_saga(pay)
    await shop.run_order()
    assert await work_of_fork(shop, before) == work


@in_virtual_time
async def test_twin_a_fork_may_begin_in_a_block_that_had_nothing_to_undo():
    shop = Shop(down=["ship"])

    @shop.define
    async def order(run):
        async with Saga(run):
            await shop.step(run, "pack")
            await shop.step(run, "ship")

    await shop.run_order()
    assert await work_of_fork(shop, "ship") == ["ship"]


@pytest.mark.parametrize("before", ["ship", "refund"])
@in_virtual_time
async def test_a_fork_that_leaves_out_the_refund_of_a_handler_is_refused(before):
    """RUN-FORK-FOLLOWED"""
    shop = with_handler()
    await shop.run_order()
    assert "'refund' has run since the failure of 'ship'" in await refusal_of(shop, before)


@pytest.mark.parametrize(
    ("before", "work"), [("charge", ["charge", "ship"]), ("apologize", ["apologize"])]
)
@pytest.mark.parametrize(
    "refund",
    [
        lambda shop, run: shop.step(run, "refund"),
        lambda shop, run: run.each("refund", shop.do, ["refund"]),
    ],
)
@in_virtual_time
async def test_twin_a_fork_may_keep_nothing_or_the_refund_too(refund, before, work):
    shop = with_handler(refund)
    await shop.run_order()
    assert await work_of_fork(shop, before) == work
