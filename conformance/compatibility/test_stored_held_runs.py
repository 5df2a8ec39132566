"""A workflow that a release has held stays held until its code is mended, or it is forced."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.held_runs import (
    ABANDONING,
    FORCED,
    FORCED_UNSEEN,
    HOLDS,
    LATE,
    RENAMED,
    TRUCK,
    Shop,
    reason_of,
)
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import result, signal


async def wake_the_held(store, shop):
    for one in HOLDS:
        await store.scheduler.make_due(one)
    await shop.settle(store)


@cases_of("held_runs")
async def test_a_held_workflow_goes_on_only_when_forced_or_mended(fixture):
    shop = Shop()
    shop.payment = "bill"
    async with restored(fixture) as (store, _):
        for one in RENAMED, FORCED, FORCED_UNSEEN:
            await signal(store, one, "go", True)
        await wake_the_held(store, shop)
        assert {one: await reason_of(store, one) for one in HOLDS} == HOLDS
        assert shop.done == {FORCED: ["ship"], FORCED_UNSEEN: ["bill", "ship"]}

        shop.done.clear()
        shop.payment, shop.is_mended = "charge", True
        await wake_the_held(store, shop)
        for one, value in {RENAMED: "ship", ABANDONING: "refund", LATE: "posted"}.items():
            assert await result(store, one) == Finished(value), one
        assert (await result(store, TRUCK)).cancelled
    assert shop.done == {RENAMED: ["ship"], ABANDONING: ["refund"], LATE: ["post"]}
