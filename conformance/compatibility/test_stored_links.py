"""The copy of a child's link, and a request to repeat a lost start, keep their meaning."""

from conformance.compatibility import links
from conformance.compatibility.cases import cases_of
from conformance.compatibility.links import child_of, order, shipment
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import Worker, cancel, result, signal, status


async def settle(store):
    await Worker(store, queues=["default", links.QUEUE]).settle([order, shipment])


async def check_cancellation_reaches_the_child(store):
    """No worker has given that child its link back."""
    await cancel(store, links.ALSO_UNLINKED)
    await Worker(store).settle([order])
    await settle(store)
    for one in child_of(links.ALSO_UNLINKED), links.ALSO_UNLINKED:
        assert (await result(store, one)).cancelled, one


async def check_children_report(store):
    for parent in links.LINKED, links.UNLINKED, links.REQUESTED:
        await signal(store, child_of(parent), "delivered", f"for {parent}")
        await settle(store)
        assert await result(store, parent) == Finished(f"for {parent}")


async def check_used_request_starts_nothing(store):
    await store.scheduler.make_due(links.USED_UP)
    await settle(store)
    assert await status(store, child_of(links.USED_UP)) is None
    assert (await status(store, links.USED_UP)).state == "waiting"


@cases_of("links")
async def test_parted_families_continue_where_they_were(fixture):
    async with restored(fixture) as (store, _):
        await check_cancellation_reaches_the_child(store)
        await check_children_report(store)
        await check_used_request_starts_nothing(store)
