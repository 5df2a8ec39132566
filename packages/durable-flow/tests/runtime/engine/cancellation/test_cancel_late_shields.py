"""A child's late shield is remembered, however the pass that has seen it ends."""

import asyncio
from contextlib import suppress
from itertools import takewhile

import pytest
from combining import in_turn
from timed_family import ORDER, Family, send
from timed_world import CACHES, in_virtual_time, seconds

from durable_core import GiveUp, Retry, SizeLimits, set_limits
from durable_flow import Saga, workflow
from durable_flow.runtime import start

PARCEL = "parcel/a"


async def waiting(shop, run, shipping):
    await asyncio.shield(shipping)


async def waiting_elsewhere(shop, run, shipping):
    shielded = asyncio.shield(shipping)
    await run.awaiting("paid", bool)
    await shielded


async def failing(shop, run, shipping):
    asyncio.shield(shipping)
    raise KeyError("address")


async def in_a_step(shop, run, shipping):
    await asyncio.gather(asyncio.shield(shipping), shop.step(run, "endless"))


async def beside_a_step(shop, run, shipping):
    async def later():
        await run.sleep("label", seconds(5))
        await asyncio.shield(shipping)

    await asyncio.gather(shop.step(run, "endless"), later())


def shielding(rest):
    async def body(shop, run):
        shipping = asyncio.create_task(send(run, "a"))
        await run.sleep("packing", seconds(5))
        await rest(shop, run, shipping)

    return body


def finishing(step):
    async def body(shop, run):
        async with Saga(run) as saga:
            shipping = asyncio.create_task(send(run, "a", cancellable=False))
            await run.sleep("packing", seconds(5))
            await saga.finish(step, shop.do, step, retry=Retry.forever())
            await shipping

    return body


async def broken(run):
    raise GiveUp("closed")


async def parcel_after_deploy(shop, order, cache=None):
    """Runs an order until its worker stops, and cancels it with code that fails at once."""
    shop.down = {"down"}
    shop.durations["endless"] = 10_000
    shop.functions["order"] = order
    async with shop.worker(cache=cache):
        await start(shop.store, ORDER)
        await asyncio.sleep(30)
    shop.functions["order"] = broken
    async with shop.worker():
        assert not (await shop.cancel(wait=300)).cancelled
    return await shop.state(PARCEL)


@in_turn(
    pytest.mark.parametrize("cache", CACHES, ids=["replayed", "cached"]),
    pytest.mark.parametrize(
        "body",
        [
            *map(shielding, [waiting, waiting_elsewhere, failing, in_a_step, beside_a_step]),
            *map(finishing, ["commit", "endless", "down"]),
        ],
    ),
)
@in_virtual_time
async def test_the_child_goes_on(body, cache):
    """RUN-CANCEL-LATE-SHIELD"""
    shop = Family()
    assert await parcel_after_deploy(shop, lambda run: body(shop, run), cache) == "waiting"


@in_virtual_time
async def test_the_child_of_a_def_workflow_goes_on():
    shop = Family()

    @workflow
    def order(run) -> None:
        run.call(lambda inner: shielding(waiting)(shop, inner))

    assert await parcel_after_deploy(shop, order) == "waiting"


@pytest.mark.parametrize("cache", CACHES, ids=["replayed", "cached"])
@in_virtual_time
async def test_twin_a_child_without_a_shield_is_cancelled_and_has_no_marker(cache):
    shop = Family()
    body = shielding(lambda shop, run, shipping: asyncio.wait([shipping]))
    assert await parcel_after_deploy(shop, lambda run: body(shop, run), cache) == "finished"
    assert not [key for key in await shop.store.checkpointer.load(ORDER) if "shield" in key]


@pytest.mark.parametrize("body", [shielding(waiting), finishing("commit")])
@in_virtual_time
async def test_twin_the_markers_do_not_count_towards_a_limit_on_records(body):
    async def records_of(limit):
        async def order(run):
            with suppress(TimeoutError):
                await asyncio.wait_for(body(shop, run), 10)
            await shop.step(run, "invoice")

        shop = Family()
        shop.down = set()
        shop.functions["order"] = order
        set_limits(shop.store, SizeLimits(records=limit))
        async with shop.worker():
            await start(shop.store, ORDER)
            await asyncio.sleep(30)
        return list(await shop.store.checkpointer.load(ORDER))

    before_invoice = takewhile("invoice".__ne__, await records_of(None))
    markers = "life:in-shield:", "life:saga-child:", "life:saga-entered:"
    counted = [key for key in before_invoice if not key.startswith(markers)]
    assert "invoice" in await records_of(len(counted))  # the last of them follows the check
