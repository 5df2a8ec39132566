"""An exception leaves a block without undoing it, and the workflow catches it outside."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_pairs
from saga_shop import Shop, each_cache, errors_in
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Cancelled, Finished, GiveUp, Retry
from durable_flow import BlockingRun, workflow
from durable_flow.runtime import Again, revive
from durable_flow.saga import Saga


async def leave_open(shop, run):
    async with shop.paid(run):
        raise KeyError("address")


async def suppressed(shop, run):
    with suppress(KeyError):
        await leave_open(shop, run)


async def followed_by_step(shop, run):
    await suppressed(shop, run)
    await shop.step(run, "mail")


async def handled_by_step(shop, run):
    try:
        await leave_open(shop, run)
    except KeyError:
        await shop.step(run, "mail")


async def continued(shop, run):
    await suppressed(shop, run)
    return Again(None)


async def collected(shop, run):
    await asyncio.gather(leave_open(shop, run), shop.step(run, "mail"), return_exceptions=True)


async def timed_out(shop, run):
    with suppress(TimeoutError):
        async with shop.paid(run), asyncio.timeout(5):
            await run.awaiting("signed", bool)
    await shop.step(run, "mail")


async def of_plain_step(shop, run):
    with suppress(ConnectionError):
        async with shop.paid(run):
            await run.step("pack", shop.do, "pack")
    await shop.step(run, "mail")


async def in_completed_block(shop, run):
    async with Saga(run) as saga:
        shop.undo(saga, "release")
        await followed_by_step(shop, run)


async def through_two_blocks(shop, run):
    with suppress(KeyError):
        async with Saga(run):
            await leave_open(shop, run)
    await shop.step(run, "mail")


async def beside_a_bug(shop, run):
    async def waiting():
        async with shop.paid(run):
            await run.awaiting("signed", bool)

    with suppress(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(waiting())
            await run.sleep("screen", seconds(5))
            raise KeyError("address")
    await shop.step(run, "mail")


each_way = pytest.mark.parametrize(
    "body",
    [
        suppressed,
        followed_by_step,
        handled_by_step,
        continued,
        collected,
        timed_out,
        of_plain_step,
        in_completed_block,
        through_two_blocks,
        beside_a_bug,
    ],
)


def shop_with(body, **options):
    shop = Shop(**options)
    shop.down.add("pack")
    shop.functions["order"] = lambda run: body(shop, run)
    return shop


def money(shop):
    return [action for action in shop.done if action != "mail"]


@each_way
@in_virtual_time
async def test_a_workflow_does_not_end_with_a_block_that_a_caught_exception_has_left_open(
    body, caplog
):
    """RUN-SAGA-CAUGHT"""
    shop = shop_with(body)
    async with shop.worker():
        failed = await shop.start()
        assert "Error has left its saga in" in failed.reason
        assert "and owes 'undo: refund'" in errors_in(caplog)[0]
        assert (failed.saga, money(shop)) == ("abandoned", ["charge"])
        ended = await shop.cancel()
    assert (ended.cancelled, ended.saga) == (True, "undone")
    assert money(shop) == ["charge", "refund"]


@in_pairs(each_cache, each_way, pytest.mark.parametrize("is_waiting", [False, True]))
@in_virtual_time
async def test_the_undos_of_a_block_whose_exception_was_caught_survive_a_replay(
    is_waiting, body, cache
):
    """RUN-SAGA-CAUGHT"""

    async def order(shop, run):
        await body(shop, run)
        if is_waiting:
            await run.sleep("pause", seconds(1000))

    shop = shop_with(order, down=["refund"])
    async with shop.worker(cache=cache):
        await shop.start()
        assert await shop.cancel() is None
        ended = await shop.repair()
    assert (ended.cancelled, ended.saga) == (True, "undone")
    assert money(shop) == ["charge", "refund"]


@pytest.mark.parametrize("gives_up", [False, True])
@in_virtual_time
async def test_a_workflow_that_handles_the_cancellation_is_undone_and_keeps_its_end(gives_up):
    async def order(shop, run):
        await followed_by_step(shop, run)
        with suppress(Cancelled):
            await run.awaiting("signed", bool)
        if gives_up:
            raise GiveUp("called off")
        return "called off"

    shop = shop_with(order, down=["refund"])
    async with shop.worker():
        await shop.start()
        await shop.cancel()
        ended = await shop.repair()
    assert "called off" in (ended.reason if gives_up else ended.value)
    assert money(shop) == ["charge", "refund"]


@in_virtual_time
async def test_a_def_workflow_does_not_end_with_an_open_block():
    shop = Shop()

    @shop.define
    @workflow(retry=Retry(attempts=1))
    def order(run: BlockingRun) -> None:
        with suppress(KeyError), Saga(run) as saga:
            shop.undo(saga, "refund")
            shop.step(run, "charge")
            raise KeyError("address")

    async with shop.worker():
        assert "KeyError has left its saga" in (await shop.start()).reason
        assert (await shop.cancel()).cancelled
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_a_retry_with_fixed_code_completes_the_block():
    shop = shop_with(suppressed)
    async with shop.worker():
        await shop.start()
    shop.functions["order"] = shop.order
    await revive(shop.store, ORDER)
    async with shop.worker():
        assert await shop.after(5) == Finished(None)
    assert shop.done == ["charge", "ship"]


@in_virtual_time
async def test_twin_an_exception_may_leave_a_block_that_owes_nothing():
    async def order(shop, run):
        with suppress(KeyError):
            async with Saga(run):
                await shop.step(run, "quote")
                raise KeyError("coupon")
        with suppress(KeyError):
            async with shop.paid(run) as saga:
                await saga.finish("ship", shop.do, "ship")
                raise KeyError("newsletter")

    shop = shop_with(order)
    assert await shop.run_order() == Finished(None)
    assert shop.done == ["quote", "charge", "ship"]
