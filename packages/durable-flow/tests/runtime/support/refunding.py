"""Orders whose refund waits for a cleanup step that keeps failing."""

import asyncio

import pytest
from orders import HOUR, ORDER

from durable_core import Cancelled, Retry, StepFailed
from durable_flow.runtime import Run, cancel, start

SLOWLY = Retry(attempts=3, first=2 * HOUR, most=2 * HOUR)
OPTIONS = pytest.mark.parametrize("options", [{}, {"retry": SLOWLY}], ids=["worker", "retry"])


async def in_except(shop, run, options):
    try:
        await shop.step(run, "ship", failures=(ConnectionError,))
    except StepFailed:
        await shop.step(run, "other", **options)


async def in_finally(shop, run, options):
    try:
        await shop.step(run, "pack")
    finally:
        await shop.step(run, "other", **options)


async def beside_a_branch(shop, run, options):
    await asyncio.gather(run.awaiting("paid", bool), in_except(shop, run, options))


async def before_an_unlock(shop, run, options):
    try:
        await in_except(shop, run, options)
    finally:
        await shop.step(run, "unlock")


async def as_each(shop, run, options):
    try:
        await shop.step(run, "pack")
    finally:
        await run.each("other", shop.do, ["other", "other"], **options)


BLOCKS = pytest.mark.parametrize(
    "block", [in_except, in_finally, beside_a_branch, before_an_unlock, as_each]
)


def refunding(shop, block, options):
    async def order(run: Run):
        try:
            await block(shop, run, options)
            await run.awaiting("delivered", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    return order


async def cancel_in_vain(shop, order, times):
    shop.outages.update(ship=1, other=999)
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    for _ in range(times):
        await cancel(shop.store, ORDER)
        assert not (await shop.work(order, hours=24)).cancelled
    assert "refund" not in shop.done


async def fail_after_cancel(shop, order, other=1):
    shop.outages.update(ship=1, other=other)
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, ORDER)
    assert not (await shop.work(order)).cancelled


async def refund_in_except(shop, run, options):
    try:
        await in_except(shop, run, options)
    except Exception:
        await shop.step(run, "refund")
        raise


async def refund_by_flag(shop, run, options):
    is_shipped = False
    try:
        await in_except(shop, run, options)
        is_shipped = True
    finally:
        if not is_shipped:
            await shop.step(run, "refund")
