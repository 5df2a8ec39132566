"""Frees the slots that ended holders have left taken.

[RUN-HOLD-ABANDONED] A workflow that has waited for half a minute frees the slots that ended holders
    have left taken, as after the store's own `delete`.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import cast

from durable_core import keys
from durable_core.contract import Durable, KeptSlot, KeptSlots, Pass, Slot, offers
from durable_core.engines.failures import log
from durable_core.engines.stores import load_at_least
from durable_core.errors import NotParsed
from durable_flow.runtime._holds.children import (
    close_bequest,
    has_failed,
    is_still_held_after_failure,
    waits_for,
)
from durable_flow.runtime._holds.records import Held, held_in, holds_above
from durable_flow.runtime._holds.slots import slots_of, wake_next
from durable_flow.runtime.history import History

_BRIEF_CLAIM = timedelta(seconds=10)
_MOST_CHECKED = 100  # how many holders a waiter checks at a time


async def free_if_ended(store: Durable, workflow: str, holds: Sequence[Held]) -> None:
    """Frees a workflow's slots if it has ended, has failed or is deleted.

    Slots that a later run of the same id has taken stay.
    """
    for held in reversed(holds):  # the innermost first, as `free_all` does
        if await _drop_abandoned(store, held.limit, await slots_of(store, workflow, held)):
            former = Pass(workflow, held.token, await store.scheduler.now())
            await wake_next(store, former, held.slot)


async def free_above(store: Durable, child: str, records: History, *, has_ended: bool) -> None:
    """Frees the slots that ended ancestors kept for a child, once it ends or waits for them."""
    with suppress(NotParsed):
        for holder, held in holds_above(records):
            if has_ended or await waits_for(store, child, records, held.limit):
                await free_if_ended(store, holder, [held])


async def free_abandoned(store: object, waiter: Pass, wanted: Slot) -> None:
    """Frees the slots of a limit whose holders have ended, and logs them. [RUN-HOLD-ABANDONED]

    Args:
        store: The whole store. Nothing happens unless the store has `KeptSlots`.
        waiter: The pass that waits.
        wanted: The slot of a concurrency limit that it waits for.
    """
    durable = cast("Durable", store)  # A pass always gets a whole store, and never a joined client.
    if not offers(store, KeptSlots):
        return
    slots = list(await store.kept(wanted.name))
    if len(slots) > _MOST_CHECKED:
        from random import sample  # imported here, because few processes need it

        slots = sample(slots, _MOST_CHECKED)
    dropped = await _drop_abandoned(durable, wanted.name, slots)
    for slot in dropped:
        log.warning("%s: had ended, and still held %r: it is freed", slot.workflow, wanted.name)
    if dropped:
        await wake_next(store, waiter, wanted)


async def _drop_abandoned(store: Durable, limit: str, slots: Sequence[KeptSlot]) -> list[KeptSlot]:
    """Drops the slots that neither their holder nor its children need, and returns them."""
    return [
        slot
        for slot in slots
        if await _drop_if_ended(store, limit, slot) or await _drop_if_failed(store, limit, slot)
    ]


async def _drop_if_ended(store: Durable, limit: str, slot: KeptSlot) -> bool:
    """Drops a slot whose hold is over, and returns whether it did.

    A hold is recorded before its slot is taken, and the slot was read before the history. So a
    missing record means that the hold is over, and not that it is yet to come.
    """
    markers = (keys.OUTCOME, keys.HOLD + slot.step, keys.LEFT + slot.step)
    with suppress(NotParsed):  # this process's codec cannot read the holder's records
        if _has_ended(await load_at_least(store.checkpointer, slot.workflow, markers), slot):
            return await close_bequest(store, limit, slot) and await _drop(store, limit, slot)
    return False


def _has_ended(records: Mapping[str, object], slot: KeptSlot) -> bool:
    """Returns whether the hold of a slot is over. The id may have been deleted and started again.

    Test: `test_an_id_that_is_started_again_does_not_inherit_the_slot`.
    """
    if keys.OUTCOME in records:
        return True
    held = held_in(records, slot.step)
    return held is None or slot.token < held.token


async def _drop_if_failed(store: Durable, limit: str, slot: KeptSlot) -> bool:
    """Drops the slot of a failed workflow, and returns whether it did.

    It claims the workflow meanwhile, so that a revived pass cannot rely on the slot.
    """
    if not await has_failed(store, slot.workflow) or await is_still_held_after_failure(
        store, limit, slot
    ):
        return False
    holder = await store.checkpointer.claim(slot.workflow, _BRIEF_CLAIM, _BRIEF_CLAIM)
    if holder is None:
        return False
    try:
        return await has_failed(store, slot.workflow) and await _drop(store, limit, slot)
    finally:
        await store.checkpointer.release(holder)


async def _drop(store: object, limit: str, slot: KeptSlot) -> bool:
    """Drops a slot, and returns whether it was still there."""
    if not offers(store, KeptSlots) or slot not in await store.kept(limit, slot.workflow):
        return False
    await store.drop(limit, slot)
    return True
