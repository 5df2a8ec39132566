"""The forms that the manual gives for a saga's point of no return."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.testing import simulate, skip_time
from durable_flow import Finished, Saga, Undone, Worker, workflow
from examples.tests.pages import Page

HOUR = timedelta(hours=1)


@pytest.fixture
def page():
    return Page("sagas").add_file("refunds_by_hand.py")


def provide(page):
    """Replaces the page's providers, and returns what stands under each key."""
    ledger = {}

    def provider(action):
        async def call(key: str) -> None:
            ledger.setdefault(key, action)

        return call

    async def refund(key: str) -> None:
        ledger.pop(key, None)

    page.update(charge=provider("charge"), ship=provider("ship"), refund=refund)
    return ledger


def order_with(page, shipping):
    @workflow
    async def converted_order(run) -> str:
        key = run.idempotency_key("charge")
        try:
            async with Saga(run) as saga:
                saga.undo("refund", page["refund"], key)
                await run.step("charge", page["charge"], key, retry=page["Retry"].forever())
                await shipping(run, saga)
        except Undone as undone:
            return undone.reason
        return "shipped"

    return converted_order


@pytest.mark.parametrize(
    ("before", "after", "standing"),
    [
        ("shield", "patched", ["charge", "ship"]),
        ("patched", "patched", ["charge", "ship"]),
        ("patched", "shield", ["charge", "ship"]),
        ("shield", "finish", ["ship"]),
    ],
)
async def test_only_the_patch_converts_a_run_that_was_cut_off_in_its_shield(
    page, durable, before, after, standing
):
    ledger, shipped = provide(page), asyncio.Event()
    ship = page["ship"]

    async def ship_and_hang(key: str) -> None:
        await ship(key)
        shipped.set()
        await asyncio.Future()

    versions = {
        "shield": order_with(page, lambda run, _: page["ship_in_shield"](run)),
        "finish": order_with(page, lambda run, saga: page["ship_by_any"](run, saga, ["ship"])),
        "patched": page["converted_order"],
    }
    page["ship"] = ship_and_hang
    await versions[before].start(durable, 1)
    async with Worker(durable, grace=timedelta(0)).running([versions[before]]):
        await shipped.wait()
    page["ship"] = ship
    await versions[after].cancel(durable, 1)
    await skip_time(durable, [versions[after]], until=HOUR)
    assert await versions[after].result(durable, 1) is not None
    assert list(ledger.values()) == standing


@pytest.mark.slow
@pytest.mark.parametrize("refusals", [0, 1, 2])
async def test_one_carrier_ships_or_the_order_is_refunded(page, refusals):
    carriers, refused_keys = ["express", "post"], set()

    async def shipping(run, saga):
        refused_keys.update(map(run.idempotency_key, carriers[:refusals]))
        await page["ship_by_any"](run, saga, carriers)

    order = order_with(page, shipping)

    async def scenario(sim):
        ledger = provide(page)

        async def ship(key: str) -> None:
            if key in refused_keys:
                raise page["Declined"]
            ledger[key] = "ship"

        page["ship"] = ship
        await order.start(sim.store, 1)
        is_shipped = await sim.run(until=order.id(1)) == Finished("shipped")
        assert list(ledger.values()) == (["charge", "ship"] if is_shipped else [])
        assert is_shipped or refusals == len(carriers) or sim.cancelled

    await simulate(scenario, [order])


async def test_a_sleep_below_finish_ends_when_it_is_given_up(page, durable):
    async def shipping(run, saga):
        await page["ship_by_any"](run, saga, ["ship"])
        await run.sleep("returns", 24 * HOUR)

    ledger, order = provide(page), order_with(page, shipping)
    await order.start(durable, 1)
    await skip_time(durable, [order], until=HOUR)
    await order.cancel(durable, 1, give_up="returns")
    await skip_time(durable, [order], until=HOUR)
    assert (await order.result(durable, 1)).cancelled
    assert list(ledger.values()) == ["charge", "ship"]
