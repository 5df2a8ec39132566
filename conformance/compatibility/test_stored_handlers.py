"""A workflow that has refunded under a release ships only after a forced retry."""

from contextlib import suppress

import pytest

from conformance.compatibility import handlers
from conformance.compatibility.cases import cases_of
from conformance.compatibility.handlers import CUT_OFF, FAILED, REFUSED, WAITING, Shop
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Failed, Finished
from durable_core.errors import HistoryLeft, RetryRefused
from durable_flow.runtime import result, revive, signal, status

SHIPPED = Finished("shipped")


@cases_of("handlers")
async def test_unchanged_code_goes_on_in_the_handler(fixture):
    shop = Shop()
    shop.broken = set(handlers.PARCELS)
    async with restored(fixture) as (store, _):
        for one in WAITING, CUT_OFF:
            await signal(store, one, "noted", True)
        await shop.settle(store)
        for one in handlers.PARCELS:
            ended = await result(store, one)
            assert isinstance(ended, Failed), one
            assert ended.reason.startswith("Bug: no address"), one
    assert shop.done == {CUT_OFF: ["refund"], handlers.FORCED: ["ship"]}


@cases_of("handlers")
async def test_fixed_code_ships_only_after_a_forced_retry(fixture):
    shop = Shop()
    async with restored(fixture) as (store, _):
        with pytest.raises(RetryRefused):
            await revive(store, REFUSED)
        with suppress(RetryRefused):
            await revive(store, FAILED)
        await signal(store, WAITING, "noted", True)
        await shop.settle(store)
        assert shop.done == {handlers.FORCED: ["ship"], handlers.FORCED_BUG: ["ship"]}
        for one in WAITING, CUT_OFF:
            assert await result(store, one) is None, one
            assert (await status(store, one)).reason.startswith(HistoryLeft.__name__), one

        for one in REFUSED, FAILED, WAITING, CUT_OFF:
            assert await revive(store, one, force=True), one
        await shop.settle(store)
        for one in REFUSED, handlers.FORCED, *handlers.PARCELS:
            assert await result(store, one) == SHIPPED, one
            assert shop.done[one] == ["ship"], one
