"""The groups of a `run.children` keep the slots that they have traded under a release."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.child_groups import PAYOUT, RUNNING, SELLERS, Payouts
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import result, workflows


@cases_of("child_groups")
async def test_a_group_neither_loses_its_slots_nor_exceeds_them(fixture):
    payouts = Payouts()
    async with restored(fixture) as (store, _):
        for waiting in await workflows(store, state="waiting"):
            await store.scheduler.make_due(waiting.workflow)
        await payouts.release(store)
        assert payouts.begun == []

        await payouts.release(store, 0)
        assert (payouts.ended, payouts.begun) == ([0], [9])

        await payouts.release(store, 3, 6, 9)
        assert await result(store, PAYOUT) == Finished(list(SELLERS))
    assert sorted(payouts.begun) == list(SELLERS[9::3])
    assert sorted(payouts.ended) == sorted([*RUNNING, *payouts.begun])
