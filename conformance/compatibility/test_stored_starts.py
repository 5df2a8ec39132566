"""Workflows that a release has started together run once, with their inputs and options."""

from conformance.compatibility import starts
from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import Worker, result, start_many, status, workflows

DUE = [
    *(starts.URGENT, *starts.BATCH, *starts.PLAIN),
    *(starts.OVERDUE, starts.TWICE, starts.MESSAGED, starts.SUPPLIED),
]
ALL = [*DUE, starts.DISTANT, starts.EXPIRED, starts.ELSEWHERE]


class Parcels:
    def __init__(self):
        self.packed = []

    async def settle(self, store):
        await Worker(store, limit=1).settle({"parcel": self.parcel})

    async def parcel(self, run):
        label = await run.input(str)
        await run.step("pack", self.pack, label)
        if label == starts.MESSAGED:
            (note,) = await run.receive("note", str, after=None)
            return note.value
        return label

    async def pack(self, label) -> None:
        self.packed.append(label)


async def check_tags(store):
    tagged = await workflows(store, tags=starts.TAGS)
    assert {one.workflow for one in tagged} == set(starts.BATCH)


async def check_due_ones_run(store, parcels):
    await parcels.settle(store)
    assert sorted(parcels.packed) == sorted(DUE)
    for one in DUE:
        assert await result(store, one) == Finished("fragile" if one == starts.MESSAGED else one)
    assert (await result(store, starts.EXPIRED)).cancelled


def check_order(packed):
    assert packed[0] == starts.URGENT
    assert tuple(one for one in packed if one in starts.BATCH) == starts.BATCH


async def check_repeats_change_nothing(store, parcels):
    parcels.packed.clear()
    stored = await start_many(store, dict.fromkeys(ALL, "another label"))
    assert [(one.value, one.first) for one in stored] == [(one, False) for one in ALL]
    await store.scheduler.make_due(starts.DISTANT)
    await parcels.settle(store)
    assert parcels.packed == []
    assert (await status(store, starts.DISTANT)).state == "sleeping"


@cases_of("starts")
async def test_shared_starts_keep_their_meaning(fixture):
    parcels = Parcels()
    async with restored(fixture) as (store, url):
        await check_tags(store)
        await check_due_ones_run(store, parcels)
        if "partitions" not in fixture.layout.options:  # Redis keeps the order only within one
            check_order(parcels.packed)
        await check_repeats_change_nothing(store, parcels)
        async with fixture.layout.open(url, "other") as other:
            await parcels.settle(other)
        assert parcels.packed == [starts.ELSEWHERE]
