"""Finds the children that have lost touch with their parents, because a write was lost.

A child's start and the report of its end are writes to another workflow, and nobody sends them
twice. So if a failover loses one, and keeps the write after it, the parent waits forever.
[RUN-CHILD-LOST]

No grace period is needed, because a parent records a child after the start, and a child reports
before its end. It is enough to read the parent once more after the child.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from datetime import datetime
from enum import Enum, auto
from functools import partial
from typing import NamedTuple

from durable_console._service.reading import other_queues
from durable_console._service.reading.screening import may_have_record
from durable_core import NotParsed, Store, keys
from durable_core.contract import Listed, Locator, RecordSearch, State, offers
from durable_core.engines.stores import load_at_least
from durable_core.history.sealing import CODEC_NOTE
from durable_flow.runtime import history, status
from durable_flow.runtime._interface.histories import MOST_WAITS, end_key, is_of_other_codec
from durable_flow.runtime._interface.operators import is_left_over
from durable_flow.runtime.history.reader import Reader

_CONCURRENT_READS = 50
_MOST_READ = 1_000  # whole histories, in each of the two rounds
_MOST_LOOKUPS = 200  # for more children, a list of the failed workflows is cheaper
_PAGE = 1_000
_MOST_PAGES = 20  # for each state


class Loss(Enum):
    """What the store has lost between a parent and its child."""

    REPORT = auto()  # the child has ended, and the parent has no record of that
    CHILD = auto()  # the child never started, or has finished and been purged
    INPUT = auto()  # the start stopped halfway, so the child cannot have run
    LINK = auto()  # the child runs, and does not know its parent
    WAKEUP = auto()  # a cancelled parent has yet to notice that no child is left


class PartedChild(NamedTuple):
    """A call that waits in vain. `started_at` is when the parent recorded the child's start."""

    call: str
    child: str
    loss: Loss
    started_at: datetime


class Parted(NamedTuple):
    """The children that each parent waits for in vain. Unless `is_complete`, there may be more."""

    children: Mapping[str, Sequence[PartedChild]]
    is_complete: bool


def may_wait_for_child(one: Listed) -> bool:
    """Returns whether a workflow waits for a child, or its status does not tell."""
    return bool(_child_calls(one)) or _hides_waits(one) or _may_be_cancelled(one)


async def find_parted(store: Store, workflows: Sequence[Listed]) -> Parted:
    """Returns the children that some workflows wait for in vain, because a write was lost.

    It reads a few records of each parent, and asks for the states of the children in bulk.
    """
    parents = list(filter(may_wait_for_child, workflows))
    awaited, has_read_all = await _read_awaited(store, parents)
    children = {child for of_parent in awaited.values() for child in of_parent}
    suspects, has_screened_all = await _screen(store, sorted(children))
    suspected = [one for one in parents if not suspects.isdisjoint(awaited.get(one.workflow, ()))]

    async def check(one: Listed) -> list[PartedChild]:
        return await _check(store, one, suspects.intersection(awaited[one.workflow]))

    checked = await _read_each(check, suspected[:_MOST_READ])
    found = {one.workflow: parted for one, parted in checked if parted}
    has_checked_all = len(checked) == len(suspected)
    return Parted(found, has_read_all and has_screened_all and has_checked_all)


async def _read_each[T, R](
    read: Callable[[T], Awaitable[R]], items: Sequence[T]
) -> list[tuple[T, R]]:
    """Reads many at a time, and leaves out those whose records the codec cannot decode."""

    async def read_one(item: T) -> list[tuple[T, R]]:
        try:
            return [(item, await read(item))]
        except NotParsed:
            return []

    pairs: list[tuple[T, R]] = []
    for first in range(0, len(items), _CONCURRENT_READS):
        batch = items[first : first + _CONCURRENT_READS]
        # Not a task group, which would wrap the store's error in an `ExceptionGroup`.
        for found in await asyncio.gather(*map(read_one, batch)):  # noqa: TID251
            pairs += found
    return pairs


# Which children a parent waits for


def _child_calls(one: Listed) -> list[str]:
    return [wait.key for wait in one.waiting if wait.kind == "child"]


def _hides_waits(one: Listed) -> bool:
    return len(one.waiting) >= MOST_WAITS


def _may_be_cancelled(one: Listed) -> bool:
    """Returns whether a status looks like that of a cancelled parent that waits for its children.

    Such a parent is listed with a wait of the kind "time" that has no due time.
    """
    return any(wait.kind == "time" and wait.due is None for wait in one.waiting)


def _is_cancelling(records: Mapping[str, object]) -> bool:
    """Returns whether a parent is being cancelled, and so waits for every child that it started."""
    return Reader(records).cancellation.is_pending


async def _read_awaited(
    store: Store, parents: Sequence[Listed]
) -> tuple[dict[str, Collection[str]], bool]:
    """Returns the ids of the children by their parents, and whether it has read all parents."""
    undecided = [one.workflow for one in parents if _may_be_cancelled(one)]
    whole = await may_have_record(store, keys.CANCEL, undecided)
    whole.update(one.workflow for one in parents if _hides_waits(one))
    left_out = set(sorted(whole)[_MOST_READ:])

    async def read(one: Listed) -> Collection[str]:
        if one.workflow in whole:
            records: Mapping[str, object] = await store.checkpointer.load(one.workflow)
        else:
            wanted = [CODEC_NOTE, *(keys.CHILD + call for call in _child_calls(one))]
            records = await load_at_least(store.checkpointer, one.workflow, wanted)
        return _awaited_children(one, records).values()

    waiting = [one for one in parents if one.workflow in whole or _child_calls(one)]
    pairs = await _read_each(read, [one for one in waiting if one.workflow not in left_out])
    return {one.workflow: children for one, children in pairs}, len(pairs) == len(waiting)


def _awaited_children(one: Listed, records: Mapping[str, object]) -> dict[str, str]:
    """Returns the children that have yet to report, by their calls. Raises: `NotParsed`."""
    if CODEC_NOTE in records and is_of_other_codec(records[CODEC_NOTE]):
        raise NotParsed(one.workflow, CODEC_NOTE, "", "another codec wrote it")
    calls = _child_calls(one)
    waits_for_all = _hides_waits(one) or _is_cancelling(records)
    awaited: dict[str, str] = {}
    for call, child in history.children(records).items():
        if not isinstance(child, str) or not 0 < len(child.encode()) <= keys.MAX_BYTES:
            raise NotParsed(one.workflow, keys.CHILD + call, "", "it is not an id")
        if (waits_for_all or call in calls) and end_key(child) not in records:
            awaited[call] = child
    return awaited


# Which children are worth a closer look


async def _screen(store: Store, children: Sequence[str]) -> tuple[set[str], bool]:
    """Returns the children that may not be running properly, and whether that set is complete."""
    if not offers(store.checkpointer, RecordSearch):
        return set(children), True
    at_work = set(children)
    for key in keys.PARENT, keys.INPUT:
        at_work &= await may_have_record(store, key, children)
    at_work -= await may_have_record(store, keys.OUTCOME, children)
    failed, are_all = await _failed_among(store, at_work)
    return set(children) - at_work | failed, are_all


async def _failed_among(store: Store, children: set[str]) -> tuple[set[str], bool]:
    """Returns the children that have failed, and whether that set is complete.

    It asks the catalog, because a failure leaves no record under a known key.
    """
    if len(children) <= _MOST_LOOKUPS:
        pairs = await _read_each(partial(status, store), list(children))
        return {child for child, one in pairs if one is not None and one.state == "failed"}, True
    listed, are_all = await _list_among(store, "failed", children)
    if offers(store, Locator):  # such a store lists failed workflows of other queues as waiting
        waiting, are_all_waiting = await _list_among(store, "waiting", children)
        # Only a workflow without waits can have failed, so look up only those.
        listed += await other_queues.locate(store, [one for one in waiting if not one.waiting])
        are_all = are_all and are_all_waiting
    return {one.workflow for one in listed if one.state == "failed"}, are_all


async def _list_among(store: Store, state: State, children: set[str]) -> tuple[list[Listed], bool]:
    """Returns the children in a state, and whether it has seen all of the state."""
    found: list[Listed] = []
    after = None
    for _ in range(_MOST_PAGES):
        page = await store.workflows(state=state, after=after, limit=_PAGE)
        found += [one for one in page if one.workflow in children]
        if len(page) < _PAGE:
            return found, True
        after = page[-1].workflow
    return found, False


# What was lost


async def _check(store: Store, one: Listed, suspects: Collection[str]) -> list[PartedChild]:
    """Returns the suspects for which one parent really waits in vain. Raises: `NotParsed`."""
    losses = {child: await _find_loss(store, one, child) for child in suspects}
    if not any(losses.values()):
        return []
    written = await store.checkpointer.history(one.workflow)
    records = {key: record.value for key, record in written.items()}
    if keys.DELETING in records or keys.OUTCOME in records:
        return []
    awaited = _awaited_children(one, records)
    parted = [
        PartedChild(call, child, loss, written[keys.CHILD + call].at)
        for call, child in awaited.items()
        if (loss := losses.get(child)) is not None
    ]
    return _for_cancelled(one, parted, len(awaited)) if _is_cancelling(records) else parted


async def _find_loss(store: Store, parent: Listed, child: str) -> Loss | None:
    """Returns what was lost, if the parent should turn out to lack the child's report."""
    listed = await status(store, child)
    records = await load_at_least(store.checkpointer, child, [keys.PARENT, keys.INPUT, keys.CANCEL])
    if listed is None or not records:
        return Loss.CHILD
    linked_to = history.parent_of(records)
    if linked_to not in (None, parent.workflow):  # another workflow has taken the id since
        return Loss.CHILD
    if listed.state in ("finished", "failed"):
        is_replaced = is_left_over(records) and not await _is_cancelled(store, parent)
        return Loss.CHILD if is_replaced else Loss.REPORT  # [RUN-CHILD-DELETED]
    if keys.INPUT not in records:
        return None if keys.CANCEL in records else Loss.INPUT  # a cancellation ends it anyway
    return Loss.LINK if linked_to is None else None


async def _is_cancelled(store: Store, one: Listed) -> bool:
    return keys.CANCEL in await load_at_least(store.checkpointer, one.workflow, [keys.CANCEL])


def _for_cancelled(one: Listed, parted: Sequence[PartedChild], awaited: int) -> list[PartedChild]:
    """Reduces the lost children of a cancelled parent to those that need a repair.

    Such a parent starts only shielded children. It gives up the other unstarted ones at its next
    pass.
    """
    shielded = _child_calls(one)
    unwanted = [
        each
        for each in parted
        if each.loss in (Loss.CHILD, Loss.INPUT) and each.call not in shielded
    ]
    # Nothing else would trigger that pass, so the parent needs a wakeup.
    if len(unwanted) == awaited and one.due is None:
        return [each._replace(loss=Loss.WAKEUP) for each in unwanted]
    return [each for each in parted if each not in unwanted]
