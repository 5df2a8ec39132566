"""Finds the parents that wait in vain for a child.

One cause is a lost write: see `parted_children`. The other concerns retried parents. A store may
hold a parent that checked its retried child just before the child's end was stored, and that has
no wakeup left.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import NamedTuple

from durable_console._service.reading.queries import name_of
from durable_console._service.reading.screening import may_have_record
from durable_console._service.recovery.parted_children import (
    PartedChild,
    find_parted,
    may_wait_for_child,
)
from durable_console._service.recovery.reuniting import describe
from durable_core import NotParsed, Store
from durable_core.contract import Listed, State
from durable_core.engines.records import command_line
from durable_flow._timeline.status import ended_at
from durable_flow.runtime import status
from durable_flow.runtime._interface.histories import Inspection, first_attempt_key

CAUTION = "That may run a failed child again, so first check the effect of any lost attempt."

_IDLE: tuple[State, ...] = ("waiting", "sleeping")
_SUSPENDED: tuple[State, ...] = (*_IDLE, "retrying")
_WAKEUP = timedelta(seconds=2)  # how long after its end a child may still wake its parent
_LATEST_LOOK = timedelta(hours=1)  # a parent that is due within this time is not stuck
_PAGE = 1_000
_MOST_PAGES = 20  # for each state
_MOST_PAGES_OF_NAME = 10
_MOST_READ = 1_000  # the most histories that one search reads


class RevivedParent(NamedTuple):
    """A retried parent, and the child that it waits for. `end` is a phrase like "has failed"."""

    parent: str
    child: str
    end: str

    @property
    def advice(self) -> str:
        """What has happened, and what to do."""
        wake = command_line("wake", self.parent)
        return (
            f"{self.parent} is stuck: it waits for its child {self.child}, which {self.end}. "
            f"`{wake}` frees it. {CAUTION}"
        )


class PartedParent(NamedTuple):
    """A parent, and the children that it waits for in vain because of lost writes."""

    parent: str
    children: Sequence[PartedChild]

    @property
    def advice(self) -> str:
        """What has happened, and what to do."""
        return describe(self.parent, self.children)


StuckParent = RevivedParent | PartedParent


class Search(NamedTuple):
    """The stuck parents that were found. Unless `is_complete`, there may be more."""

    found: Sequence[StuckParent]
    is_complete: bool


async def search_store(store: Store, queue: str = "") -> Search:
    """Searches all queues, or the `queue` that the store was opened for, at a bounded cost."""
    parents: list[Listed] = []
    are_all = True
    for state in _SUSPENDED:
        listed, are_all_of_state = await _list_parents(store, state)
        parents += [one for one in listed if not (queue and one.other_queue)]
        are_all = are_all and are_all_of_state
    search = await search_among(store, parents)
    return Search(search.found, are_all and search.is_complete)


async def search_among(store: Store, workflows: Sequence[Listed]) -> Search:
    """Searches some workflows. It asks the store only about those that wait for a child."""
    revived = await _search_revived(store, workflows)
    parted = await find_parted(store, [one for one in workflows if one.state in _SUSPENDED])
    found = [*revived.found, *(PartedParent(*pair) for pair in parted.children.items())]
    return Search(found, revived.is_complete and parted.is_complete)


async def _search_revived(store: Store, workflows: Sequence[Listed]) -> Search:
    parents = await _screen(store, [one for one in workflows if _child_calls(one)])
    found: list[StuckParent] = []
    checked = 0
    for one in parents[:_MOST_READ]:
        with suppress(NotParsed):
            if stuck := await _check(store, one):
                found.append(stuck)
            checked += 1
    return Search(found, checked == len(parents))


async def _list_parents(store: Store, state: State) -> tuple[list[Listed], bool]:
    """Returns the workflows that may wait for a child, and whether it has seen the whole state."""
    parents: list[Listed] = []
    pages_by_name = Counter[str]()
    has_skipped = False
    after = None
    for _ in range(_MOST_PAGES):
        page = await store.workflows(state=state, after=after, limit=_PAGE)
        parents += filter(may_wait_for_child, page)
        if len(page) < _PAGE:
            return parents, not has_skipped
        after = page[-1].workflow
        name = name_of(after)
        pages_by_name[name] += 1
        # Skip the rest of this name, so that it does not hide the other names.
        if name and pages_by_name[name] == _MOST_PAGES_OF_NAME:
            after, has_skipped = f"{name}0", True  # "0" is the character after "/"
    return parents, False


def _child_calls(one: Listed) -> list[str]:
    return [wait.key for wait in one.waiting if wait.kind == "child"] if one.state in _IDLE else []


async def _screen(store: Store, parents: Sequence[Listed]) -> Sequence[Listed]:
    """Leaves out the parents that were never retried, if that is cheaper than reading them."""
    by_call = defaultdict[str, list[str]](list)
    for one in parents:
        for call in _child_calls(one):
            by_call[call].append(one.workflow)
    if len(by_call) >= min(len(parents), _MOST_READ):
        return parents
    revived = set[str]()
    for call, workflows in by_call.items():
        revived |= await may_have_record(store, first_attempt_key(call), workflows)
    return [one for one in parents if one.workflow in revived]


async def _check(store: Store, one: Listed) -> RevivedParent | None:
    records = await store.checkpointer.load(one.workflow)
    for call in _child_calls(one):
        recorded = Inspection(records).call(call)
        if (child := recorded.child) is None or not recorded.awaits_revived_child:
            continue
        now = await store.scheduler.now()
        if end := _describe_end(await status(store, child), now):
            # The parent is read after the child, whose end may have woken it meanwhile.
            is_stuck = await _stays_idle(store, one, now)
            return RevivedParent(one.workflow, child, end) if is_stuck else None
    return None


def _describe_end(child: Listed | None, now: datetime) -> str:
    if child is None:
        return "was deleted or has passed its retention, and so will count as failed"
    ended = ended_at(child)
    if ended is None or now - ended < _WAKEUP:
        return ""
    return "has failed" if child.state == "failed" else "has ended"


async def _stays_idle(store: Store, one: Listed, now: datetime) -> bool:
    current = await status(store, one.workflow)
    if current is None or current.state not in _IDLE or current.moved != one.moved:
        return False
    return current.due is None or current.due - now > _LATEST_LOOK
