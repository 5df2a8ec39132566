"""A shield that has begun runs to its end, and one that has not does not begin after `cancel`."""

import asyncio

import anyio
import pytest
from combining import POLICIES, in_turn
from orders import ORDER, Orders

from durable_conformance.testing import crash_everywhere
from durable_core import Cancelled, Failed, Finished
from durable_flow.runtime import Run, cancel, signal, start

CANCELLED = Failed("enough", cancelled=True)


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def directly(run, ship):
    await asyncio.shield(run.step("ship", ship))


async def eagerly(run, ship):
    await asyncio.shield(asyncio.create_task(run.step("ship", ship), eager_start=True))


async def in_a_nested_task(run, ship):
    async def both():
        await asyncio.gather(run.step("ship", ship))

    await asyncio.shield(both())


async def below_an_ended_task(run, ship):
    async def pack_and_ship():
        await asyncio.sleep(0)  # its creator ends
        await run.step("ship", ship)

    async def begin():
        return asyncio.create_task(pack_and_ship())

    async def dispatch():
        await (await asyncio.create_task(begin()))

    await asyncio.shield(dispatch())


async def by_each(run, ship):
    await asyncio.shield(run.each("ship", ship, ["parcel"]))


async def by_scope(run, ship):
    with anyio.CancelScope(shield=True):
        await run.step("ship", ship)


SHIELDS = pytest.mark.parametrize(
    "shielded", [directly, eagerly, in_a_nested_task, below_an_ended_task, by_each, by_scope]
)


def refunding(shop, before, shielded, ship):
    async def order(run: Run):
        try:
            await before(run)
            await shielded(run, ship)
        except Cancelled:
            await shop.step(run, "refund")
            raise

    return order


@in_turn(SHIELDS, POLICIES)
async def test_a_shield_whose_worker_has_stopped_is_not_refunded(shop, shielded):
    """RUN-CANCEL-SHIELD-BEGUN: the first pass has not noticed the cancellation."""
    is_shipping = asyncio.Event()

    async def pack() -> None:
        await cancel(shop.store, ORDER, "enough")

    async def ship(*_: object) -> None:
        shop.done.append("ship")
        if not is_shipping.is_set():
            is_shipping.set()
            await asyncio.Event().wait()

    order = refunding(shop, lambda run: run.step("pack", pack), shielded, ship)
    working = asyncio.create_task(shop.run(order))
    await is_shipping.wait()
    working.cancel()
    await asyncio.wait([working])
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["ship", "ship"]


@pytest.mark.parametrize("has_bug", [False, True])
@in_turn(SHIELDS, POLICIES)
async def test_a_shield_does_not_begin_after_a_signal_or_a_fix(shop, shielded, has_bug):
    """RUN-CANCEL-SHIELD-BEGUN"""

    async def approve(run):
        if has_bug:
            raise KeyError("address")
        await run.awaiting("approved", bool)

    async def ship(*_: object) -> None:
        shop.apply("ship")

    order = refunding(shop, approve, shielded, ship)
    await shop.run(order)
    has_bug = False
    await signal(shop.store, ORDER, "approved", True)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["refund"]


async def test_twin_only_the_first_step_of_a_shield_writes_a_marker(shop):
    """RUN-CANCEL-SHIELD-BEGUN"""

    async def order(run: Run):
        async def dispatch():
            await shop.step(run, "ship")
            await shop.step(run, "invoice")

        await asyncio.gather(shop.step(run, "pack"), asyncio.shield(dispatch()))
        await run.awaiting("delivered", bool)

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    assert [key for key in await shop.records() if "shield" in key] == ["life:in-shield:ship"]


@pytest.mark.parametrize("shape", ["in a row", "gathered", "nested"])
async def test_a_crash_test_does_not_compare_the_markers(shape):
    async def act() -> None:
        pass

    async def maintenance(run):
        async def restart():
            if shape == "gathered":
                await asyncio.gather(run.step("stop", act), run.step("drain", act))
            elif shape == "nested":
                await asyncio.shield(run.step("stop", act))
            else:
                await run.step("stop", act)
            await run.step("start", act)

        await asyncio.shield(restart())

    assert "start" in (await crash_everywhere(maintenance)).keys
