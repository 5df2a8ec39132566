"""A saga that a release stored stays on its side of `Saga.finish_on`, and says how it has ended."""

from conformance.compatibility import pickups
from conformance.compatibility.cases import cases_of
from conformance.compatibility.pickups import BROKEN, CAUGHT, ESCORTED, GUARD, UNDONE, Shop
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import cancel, result, revive, signal

FETCHED, WITHDRAWN = pickups.WAITING
INVOICED = FETCHED, pickups.SIGNAL_FIRST, pickups.COLLECTED
CANCELLED = WITHDRAWN, pickups.CANCEL_FIRST, BROKEN


async def check_how_the_failed_sagas_have_ended(store, release):
    expected = {UNDONE: "undone", CAUGHT: "abandoned"}
    if release.version == "0.16.0.dev0":  # a later release holds it
        expected[BROKEN] = "abandoned"
    assert {one: (await result(store, one)).saga for one in expected} == expected


async def check_a_bug_above_the_saga_spares_the_child(store, shop):
    """The signal has come first, which only the release's markers tell this pass."""
    await signal(store, ESCORTED, "collected", "Ada")
    await cancel(store, ESCORTED)
    shop.broken = {ESCORTED}
    await shop.settle(store)
    assert await result(store, GUARD) is None

    shop.broken = set()
    await signal(store, GUARD, "relieved", "at noon")
    await revive(store, ESCORTED)
    await shop.settle(store)
    assert await result(store, GUARD) == Finished("at noon")
    assert await result(store, ESCORTED) == Finished("collected by Ada")


@cases_of("pickups")
async def test_of_the_signal_and_a_cancellation_the_first_counts(fixture):
    shop = Shop()
    async with restored(fixture) as (store, _):
        await check_how_the_failed_sagas_have_ended(store, fixture.release)
        await revive(store, UNDONE, force=True)
        await signal(store, FETCHED, "collected", "Ada")
        for one in FETCHED, pickups.COLLECTED, WITHDRAWN, BROKEN:
            await cancel(store, one)
        await shop.settle(store)
        for one in INVOICED:
            assert await result(store, one) == Finished("collected by Ada"), one
        for one in *CANCELLED, pickups.TIMED_OUT, UNDONE:
            ended = await result(store, one)
            assert (ended.saga, ended.cancelled) == ("undone", one in CANCELLED), one
        await check_a_bug_above_the_saga_spares_the_child(store, shop)

    refunds = {one: ["refund"] for one in (*CANCELLED, pickups.TIMED_OUT)}
    assert shop.done == refunds | {one: ["invoice"] for one in INVOICED}
