"""A `run.transact` raises the error that a release has held back during its commit."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.desk import OUTAGE
from conformance.compatibility.test_stored_in_flight import restored
from conformance.compatibility.unanswered_commits import UNDECIDED, Shop
from durable_core import Finished
from durable_flow.runtime import result


@cases_of("unanswered_commits")
async def test_the_step_raises_instead_of_running_again(fixture):
    shop = Shop()
    async with restored(fixture) as (store, _):
        await shop.settle(store)
        assert await result(store, UNDECIDED) == Finished(str(OUTAGE))
    assert shop.done == {UNDECIDED: ["refund"]}
