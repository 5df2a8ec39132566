"""The slots of `run.hold` in one pass: their markers, and the requests to the store.

This module needs only the `Notes` of the pass. `durable_flow.runtime._holds.slots` says what a
block and a hold are.
"""

from functools import partial
from typing import Protocol

from durable_core import keys
from durable_core.contract import Slot, offers
from durable_flow.runtime._holds import slots
from durable_flow.runtime._holds.records import (
    Held,
    held_in,
    hold_key,
    hold_record,
    next_name,
    open_holds,
)
from durable_flow.runtime.hooks.note import Notes


class HoldSlots:
    """Records when a workflow's holds begin and end, and frees their slots in the store."""

    def __init__(self, notes: Notes) -> None:
        self._notes = notes

    def held(self, key: str) -> Held | None:
        """Returns a block's hold, if the block has asked for a slot since the last was freed."""
        return held_in(self._notes, next_name(self._notes, key))

    def open_holds(self) -> list[Held]:
        """Returns the holds of all blocks that have asked for a slot and not freed the slot."""
        return open_holds(self._notes, self._notes.without_backlog())

    async def note_hold(self, key: str, slot: Slot) -> Held:
        """Records that a block is about to ask for one of these slots."""
        notes = self._notes
        held = Held(next_name(notes, key), slot.name, slot.most, notes.claim.holder.token)
        await notes.note(hold_key(held), hold_record(held))
        return held

    async def has_slot(self, held: Held) -> bool:
        """Asks the store whether a hold has the slot."""
        claim = self._notes.claim
        read = partial(slots.slots_of, claim.store, claim.holder.workflow, held)
        return any(slot.token >= held.token for slot in await claim.insist(None, read))

    async def leave_line(self, held: Held) -> None:
        """Removes the workflow from the wait list of a hold."""
        claim = self._notes.claim
        leave = partial(slots.leave_line, claim.store, claim.holder.workflow, held)
        await claim.insist(None, leave)

    async def free(self, held: Held, *, stays_in_line: bool) -> None:
        """Frees the slot of a hold, and records the release."""
        claim = self._notes.claim
        free = partial(slots.free, claim.store, claim.holder, held, stays_in_line=stays_in_line)
        # The claim may have expired, so confirm it first: another pass may be inside the block, and
        # need the slot.
        if claim.window_left <= 0 or claim.spent:
            await claim.ready(self._notes.checkpointer, held.key, None)
        await claim.insist(None, free)
        await self._notes.note(keys.LEFT + held.name, None)


class Enclosing(Protocol):
    """Describes the blocks of `run.hold`, for the children inside. [RUN-HOLD-CHILDREN]"""

    def holds_around(self) -> list[Held]:
        """Returns the holds of the blocks around the caller."""
        ...

    def has_left(self, held: Held, /) -> bool:
        """Returns whether the workflow has left the block of a hold without an exception."""
        ...


def as_enclosing(holds: object) -> Enclosing | None:
    """Returns the holds of a pass, if it has any and they know their blocks."""
    return holds if offers(holds, Enclosing) else None
