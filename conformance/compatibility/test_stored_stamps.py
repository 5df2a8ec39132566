"""The stamps that a release's crossings have left in a claim fence no later pass."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.stamps import HELD, RELEASED, Depot
from conformance.compatibility.test_stored_in_flight import ends_of, restored
from durable_core import Finished
from durable_flow.runtime import Worker, signal


@cases_of("stamps")
async def test_a_parent_with_stamps_starts_each_child_once(fixture):
    depot = Depot()
    async with restored(fixture) as (store, _):
        for key in RELEASED, HELD:
            for truck in depot.trucks_of(key)[:2]:
                await signal(store, truck, "go", True)
        async with Worker(store).running(depot.functions):
            ends = await ends_of(store, [depot.convoy.id(RELEASED), depot.convoy.id(HELD)])
    assert list(ends.values()) == [Finished(None), Finished(None)]
    assert sorted(depot.driven) == sorted(depot.trucks_of(RELEASED) + depot.trucks_of(HELD))
