"""Finds the children for which the slot of a failed or deleted holder stays taken.

    async with run.hold("lock", PRODUCTION), asyncio.TaskGroup() as group:
        group.create_task(run.child("eu", ...))  # goes on rolling out
        group.create_task(run.child("us", ...))  # fails, and so does this workflow

[RUN-HOLD-CHILDREN] A holder that fails or is deleted keeps the slot until the children started
    inside the block have ended, and also any children that a failed child has left running. A child
    waiting for the same limit, directly or through its own children, does not keep the slot taken.

The start of a child names the holds above the child. A failed holder names the children in the
holder's history. A holder that is deleted, or ends as cancelled, leaves a *bequest*: the list of
children, under a separate id, until the slot is freed.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from enum import Enum, auto
from typing import cast

from durable_core import keys
from durable_core.contract import Durable, Failed, KeptSlot
from durable_core.errors import NotParsed
from durable_flow.runtime import history
from durable_flow.runtime._holds.records import (
    BEQUEATHED,
    Held,
    holds_above,
    noted_lists,
    open_holds,
)
from durable_flow.runtime._holds.slots import slots_of
from durable_flow.runtime.history._children import noted_children

# The id prefix of the records that name the children for which a slot stays taken. It is among
# `OWN_WORKFLOWS`.
_BEQUEST = f"{keys.GROUP}/bequest/"


class _Child(Enum):
    """Whether a child or its descendants keep a holder's slot taken, or wait for that limit."""

    NEEDS_NOTHING = auto()
    KEEPS_IT = auto()
    WAITS_FOR_IT = auto()


def open_children(records: history.History) -> list[str]:
    """Returns the children that may still run, or whose own children may."""
    noted = noted_children(records)
    return [child for child in noted if not _has_ended_with_family(records, keys.ENDED + child)]


def _has_ended_with_family(records: history.History, end: str) -> bool:
    with suppress(NotParsed):
        return end in records and history.child_failure_kind(records[end]) != "Failed"
    return False


async def holds_kept_by_children(
    store: Durable, workflow: str, records: history.History, holds: Iterable[Held]
) -> list[Held]:
    """Returns those of a workflow's holds whose slots its children keep taken."""
    if not (children := open_children(records)):
        return []
    return [
        held
        for held in holds
        for slot in await slots_of(store, workflow, held)
        if await is_still_held(store, held.limit, slot, children)
    ]


async def is_still_held(
    store: Durable, limit: str, slot: KeptSlot, children: Iterable[str]
) -> bool:
    """Returns whether one of a holder's children keeps its slot taken."""
    for child in children:
        if await _judge(store, limit, slot, child) is _Child.KEEPS_IT:
            return True
    return False


async def is_still_held_after_failure(store: Durable, limit: str, slot: KeptSlot) -> bool:
    """Returns whether a child of a failed holder keeps the holder's slot taken."""
    return await is_still_held(store, limit, slot, await children_in_store(store, slot.workflow))


async def kept_for(store: Durable, limit: str, slot: KeptSlot) -> list[str]:
    """Returns the children that keep a slot taken after its holder has failed or ended."""
    children = await _read_bequest(store, limit, slot)
    if not children and await has_failed(store, slot.workflow):
        children = await children_in_store(store, slot.workflow)
    return [child for child in children if await is_still_held(store, limit, slot, [child])]


async def children_in_store(store: Durable, workflow: str) -> list[str]:
    """Returns the children of a workflow that may not have ended."""
    with suppress(NotParsed):
        return open_children(await store.checkpointer.load(workflow))
    return []


async def _judge(store: Durable, limit: str, slot: KeptSlot, child: str) -> _Child:
    try:
        records = await store.checkpointer.load(child)
        is_alive = keys.INPUT in records and keys.OUTCOME not in records
        if not is_alive or not _is_under(records, limit, slot):
            return _Child.NEEDS_NOTHING
        is_waiting = await waits_for(store, child, records, limit)
    except NotParsed:  # an unreadable child must not keep a slot taken indefinitely
        return _Child.NEEDS_NOTHING
    for grandchild in open_children(records):
        below = await _judge(store, limit, slot, grandchild)
        if below is _Child.KEEPS_IT:
            return below
        is_waiting |= below is _Child.WAITS_FOR_IT
    if await has_failed(store, child):
        return _Child.NEEDS_NOTHING
    return _Child.WAITS_FOR_IT if is_waiting else _Child.KEEPS_IT


def _is_under(records: history.History, limit: str, slot: KeptSlot) -> bool:
    own = (held for holder, held in holds_above(records) if holder == slot.workflow)
    return any(
        (held.limit, held.name) == (limit, slot.step) and held.token <= slot.token for held in own
    )


async def waits_for(store: object, workflow: str, records: history.History, limit: str) -> bool:
    """Returns whether a workflow's hold lacks a slot of a limit, or a step has waited for one."""
    for held in open_holds(records, records):
        if held.limit == limit and not await slots_of(store, workflow, held):
            return True
    return limit in noted_lists(records)


async def has_failed(store: Durable, workflow: str) -> bool:
    """Returns whether a workflow has failed permanently."""
    try:
        return isinstance(await store.result(workflow), Failed)
    except NotParsed:
        return False


# Bequests: lists of the children that keep a slot taken after its holder is gone


async def bequeath(
    store: Durable, workflow: str, holds: Sequence[Held], *parts: history.History
) -> None:
    """Saves, under a separate id for each slot, the children that may keep the slot taken.

    Call this before the holder is deleted or gets its outcome.
    """
    if holds and (children := [child for part in parts for child in open_children(part)]):
        for held in holds:
            for slot in await slots_of(store, workflow, held):
                await store.checkpointer.supply(_bequest_id(held.limit, slot), BEQUEATHED, children)


async def close_bequest(store: Durable, limit: str, slot: KeptSlot) -> bool:
    """Deletes the saved list of a slot's children. Returns `False` while one keeps the slot."""
    if children := await _read_bequest(store, limit, slot):
        if await is_still_held(store, limit, slot, children):
            return False
        await store.delete(_bequest_id(limit, slot))
    return True


async def _read_bequest(store: Durable, limit: str, slot: KeptSlot) -> list[str]:
    """Returns the children to which a holder that has ended or is deleted has left a slot."""
    records = await store.checkpointer.load(_bequest_id(limit, slot))
    return cast("list[str]", records.get(BEQUEATHED, []))  # `bequeath` writes a list of ids.


def _bequest_id(limit: str, slot: KeptSlot) -> str:
    # Imported here: it takes longer than the rest of the client, and few programs need it.
    import hashlib

    identity = "\n".join([limit, slot.workflow, slot.step, str(slot.token)])
    return _BEQUEST + hashlib.sha256(identity.encode()).hexdigest()[:32]
