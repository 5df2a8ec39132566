"""A store takes a pass's write to another workflow only while it would take the pass's record."""

import asyncio

import pytest

from conformance.scenarios.place import MINUTE, Place, claimed
from durable_core.backend.crossings import on_behalf_of
from durable_core.contract import Start
from durable_core.errors import Fenced

OTHER = "shipment/1"
WRITES = {
    "arrive": lambda store: store.arrive(OTHER, "ended:label/1", 1, asked=True),
    "deliver": lambda store: store.deliver(OTHER, 1),
    "deliver_or_start": lambda store: store.deliver_or_start(Start(OTHER, 0), 1),
    "start_many": lambda store: store.start_many([Start("shipment/2", 0)]),
    "start_if_new": lambda store: store.start_if_new(Start("shipment/2", 0)),
    "revive": lambda store: store.revive(OTHER),
    "delete": lambda store: store.delete(OTHER),
}


@pytest.fixture(
    params=["sqlite", *(pytest.param(one, marks=pytest.mark.slow) for one in ("postgres", "redis"))]
)
def place(request, started, tmp_path):
    return Place.fresh(*started.given(request.param), tmp_path)


async def view(store):
    return [(one.workflow, one.state, one.records) for one in await store.workflows(prefix="ship")]


async def superseded(store):
    stale = await claimed(store)
    await store.checkpointer.release(stale)
    await claimed(store)
    return stale


@pytest.mark.parametrize("name", WRITES)
async def test_only_the_latest_pass_may_write(durable, name):
    """RUN-CROSSING"""
    await durable.start_many([Start(OTHER, 0)])
    if name == "revive":
        (turn,) = await durable.begin(MINUTE, MINUTE)
        await durable.fail(turn, "refused", None)
    before = await view(durable)
    stale = await claimed(durable)
    await durable.checkpointer.release(stale)
    latest = await claimed(durable)

    with pytest.raises(Fenced), on_behalf_of(durable.checkpointer, stale):
        await WRITES[name](durable)
    assert await view(durable) == before

    with on_behalf_of(durable.checkpointer, latest):
        await WRITES[name](durable)
    assert await view(durable) != before
    assert (await durable.checkpointer.record(latest, "next", 1)).first


async def test_twin_a_task_that_begins_in_the_block_writes_as_a_client(durable):
    with on_behalf_of(durable.checkpointer, await superseded(durable)):
        await asyncio.create_task(durable.deliver("alerts/1", "from a log handler"))
    assert await durable.checkpointer.load("alerts/1")


async def test_twin_another_store_takes_a_write_from_the_block(durable, place, tmp_path):
    elsewhere = Place.fresh(place.harness, place.at.address, tmp_path)
    async with elsewhere.open() as mirror:
        with on_behalf_of(durable.checkpointer, await superseded(durable)):
            await mirror.deliver("audit/1", "from a wrapper")
        assert await mirror.checkpointer.load("audit/1")
