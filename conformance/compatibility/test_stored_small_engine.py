"""Both engines go on with the workflows that core's worker has run under a release."""

import durable_flow.runtime
from conformance.compatibility.cases import cases_of
from conformance.compatibility.desk import OUTAGE
from conformance.compatibility.small_engine import (
    CART,
    CUT_OFF,
    FAILED,
    FINISHED,
    REFUNDED,
    RETRYING,
    SLEEPING,
    WAITING,
    Shop,
)
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished, result, signal

RESULTS = {
    **dict.fromkeys([FINISHED, WAITING, FAILED, CUT_OFF], "tea"),
    RETRYING: "ConnectionError",
    REFUNDED: "Refusal",
    CART: [["tea"], ["jam"]],
}


class ShopOnFlow(Shop):
    async def settle(self, store):
        await durable_flow.runtime.Worker(store).settle([self.order, self.trial, self.cart])


async def check_all_go_on(fixture, shop):
    shop.errors = {(RETRYING, "ship"): OUTAGE}
    async with restored(fixture) as (store, _):
        began = (await store.checkpointer.load(SLEEPING))["clock:began"]
        assert await store.revive(FAILED)
        await signal(store, WAITING, "approved", True)
        for one in RETRYING, REFUNDED:
            await signal(store, one, "noted", True)
        await shop.settle(store)
        for one, value in (RESULTS | {SLEEPING: began}).items():
            assert await result(store, one) == Finished(value), one
    shipped = {one: ["ship"] for one in (WAITING, FAILED, CUT_OFF)}
    assert shop.done == shipped | {RETRYING: ["refund"]}


@cases_of("small_engine")
async def test_the_small_engine_goes_on(fixture):
    await check_all_go_on(fixture, Shop())


@cases_of("small_engine")
async def test_flow_takes_over(fixture):
    await check_all_go_on(fixture, ShopOnFlow())
