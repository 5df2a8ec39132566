"""A shield that has begun under a release runs to its end, and a cancellation goes on as begun."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.couriers import (
    CUT_OFF,
    DISMISSED,
    OVERDUE,
    SHIELDING,
    SPARING,
    Shop,
    child_of,
)
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import cancel, result, revive, signal


@cases_of("couriers")
async def test_a_cancellation_refunds_nothing_that_a_shield_ships(fixture):
    shop = Shop()
    shop.broken = {SHIELDING, DISMISSED}  # so only the markers show their shields
    async with restored(fixture) as (store, _):
        await cancel(store, SHIELDING)
        await shop.settle(store)
        assert not (await result(store, SHIELDING)).cancelled
        for one in DISMISSED, OVERDUE:
            assert (await result(store, one)).cancelled, one

        shop.broken = set()
        await revive(store, SHIELDING)
        for one in SHIELDING, SPARING:
            await signal(store, child_of(one), "driver", "Ada")
        await shop.settle(store)
        for one in CUT_OFF, SHIELDING, SPARING:
            assert await result(store, one) == Finished("ship"), one

    shippers = CUT_OFF, child_of(SHIELDING), child_of(SPARING)
    assert shop.done == {OVERDUE: ["refund"]} | {one: ["ship"] for one in shippers}
