"""The slots that a workflow keeps from pass to pass, and how they are freed.

    async with run.hold("lock", LOCK):
        await run.step("read", read)
        await run.sleep("settle", HOUR)  # the pass ends, and the workflow keeps its slot

The `async with` is a *block*. A block's *hold* lasts from the marker that precedes the request for
a slot until the marker that says the slot was freed. In names, a *line* is the wait list of a
limit.

[RUN-HOLD-ENDS] A workflow that finishes, continues as new, fails permanently or is deleted frees
    all slots and leaves the wait lists of its holds, unless RUN-HOLD-CHILDREN keeps a slot. The
    workflow records `life:hold:` before asking for a slot, so the workflow's end finds every slot,
    even after a crash.
"""

from datetime import timedelta

from durable_core.contract import KeptSlot, KeptSlots, Pass, Slot, WaitList, Withdrawals, offers
from durable_flow.runtime._holds.records import Held

_PATIENCE = timedelta(seconds=10)  # for how long a free slot is kept for a waiter that was woken


async def slots_of(store: object, workflow: str, held: Held) -> list[KeptSlot]:
    """Returns the slots that a workflow has under the name of a hold, from any run of its id."""
    if not offers(store, KeptSlots):
        return []
    return [slot for slot in await store.kept(held.limit, workflow) if slot.step == held.name]


async def free(store: object, holder: Pass, held: Held, *, stays_in_line: bool) -> None:
    """Frees the slot of a hold, and wakes the next waiter. Safe to repeat.

    A hold that has its slot may be in the wait list too: a store may grant the slot and remove the
    waiter in two writes, between which a worker can die.
    """
    if not offers(store, KeptSlots):
        return
    for slot in await slots_of(store, holder.workflow, held):
        # Drop only this hold's slots: an older one may be kept for the children of an earlier run.
        if held.token <= slot.token <= holder.token:
            await store.drop(held.limit, slot)
    if not stays_in_line:
        await leave_line(store, holder.workflow, held)
    await wake_next(store, holder, held.slot)


async def leave_line(store: object, workflow: str, held: Held) -> None:
    """Removes a workflow from the wait list of a hold, if listed."""
    if offers(store, Withdrawals):
        await store.withdraw(workflow, held.limit)


async def wake_next(store: object, holder: Pass, slot: Slot) -> None:
    """Wakes the waiters for whom a slot is free."""
    if offers(store, WaitList):  # without a wait list, the waiters poll
        await store.vacate(holder, [slot], _PATIENCE)
