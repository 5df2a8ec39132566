"""Names that look alike, and more than a page, in slots and wait lists."""

from functools import partial

from durable_conformance._suite._common import (
    begun,
    require,
)
from durable_conformance._suite._edges import (
    FULL_PAGE,
    MANY,
    NAMES,
    Names,
    exactly,
    probes,
    sample,
)
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import (
    holds,
    same,
)
from durable_conformance._support.progress import note_progress
from durable_core import contract
from durable_core.contract import (
    KeptSlot,
    Slot,
    offers,
)
from durable_core.errors import (
    shortened,
)
from durable_core.keys import (
    INPUT,
)


@probes(NAMES, MANY)
async def as_slots(bench: Bench, names: Names) -> None:
    """Each step has its own slot, and each slot counts."""
    require(bench, "places")
    holder = await bench.claim(bench.workflow())
    enter = partial(bench.places.enter, holder, "limit", most=len(names), keep=LONG)
    for name in names:
        same(await enter(name), None, f"enter of the step {shortened(name)}")
    holds(await enter("more") is not None, f"{len(names)} steps fill the limit", "a free slot")
    if offers(store := bench.durable, contract.KeptSlots):
        exactly((one.step for one in await store.kept("limit")), names, "the kept slots")
        await store.drop("limit", KeptSlot(holder.workflow, names[0], holder.token))
        exactly((one.step for one in await store.kept("limit")), names[1:], "those after a drop")


@probes(NAMES)
async def as_limits(bench: Bench, names: Names) -> None:
    """Each limit has its own slots."""
    require(bench, "places")
    places = bench.places
    holders = {name: await bench.claim(name) for name in names}
    for name, holder in holders.items():
        same(await places.enter(holder, name, name, most=1), None, f"enter of {shortened(name)}")
    for name, holder in holders.items():
        left = await places.enter(holder, name, "more", most=1)
        holds(left is not None, f"the limit {shortened(name)} is full", "a free slot")
        await places.leave(holder, name, name)
        same(await places.enter(holder, name, "kept", most=1, keep=LONG), None, "enter after leave")
    if offers(store := bench.durable, contract.KeptSlots):
        for name, holder in holders.items():
            slot = KeptSlot(name, "kept", holder.token)
            exactly(await store.kept(name, name), [slot], f"the kept slots of {shortened(name)}")
            await store.drop(name, slot)
            exactly(await store.kept(name), [], f"those of {shortened(name)} after drop")


@probes(NAMES, MANY, of=contract.WaitList)
async def as_wait_lists(bench: Bench, names: Names) -> None:
    """Each limit has its own holder and its own waiter."""
    store = bench.as_a(contract.WaitList)
    owner = (await begun(bench)).holder
    names = names[:FULL_PAGE]
    for name in names:
        standing = await store.acquire(owner, [Slot(name, name, 1)], LONG)
        same(standing, None, f"acquire of {shortened(name)}")
    contended = sample(names)
    for name in contended:
        await bench.durable.arrive(name, INPUT, 1)
        await store.acquire((await bench.turn(name)).holder, [Slot(name, name, 1)], LONG)
    limits = await store.limits(limit=FULL_PAGE)
    holders = [(one.name, step) for one in limits for _, step in one.holders]
    exactly(holders, ((name, name) for name in names), "the limits and their steps")
    waiters = [(one.name, waiter) for one in limits for waiter, _ in one.waiters]
    exactly(waiters, ((name, name) for name in contended), "the limits and their waiters")
    if offers(store, contract.Withdrawals):
        for name in contended:
            await store.withdraw(name, name)
            await store.vacate(owner, [Slot(name, name, 1)], LONG)
            note_progress()
        left = [one.name for one in await store.limits(limit=FULL_PAGE)]
        exactly(left, set(names) - set(contended), "the limits that are still in use")
