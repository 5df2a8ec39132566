"""What is backed up or failing: the unfinished workflows, counted by name and queue."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from durable_console._service.reading import other_queues, queries
from durable_console._service.reading.catalogs import name_catalog
from durable_console._service.reading.concurrency import together
from durable_console._service.reading.search import NAMED_STATES
from durable_console._service.status.obstacles import Conditions, Obstacle
from durable_core import Store, keys
from durable_core.contract import Listed, Locator, NameSeen, State, offers

MOST_READ = 1_000
"""How many workflows of each state are counted in a store without `NameCatalog`."""


@dataclass(frozen=True, slots=True)
class NameReport:
    """The numbers of one name and queue, and why its workflows do not run, if that is known."""

    seen: NameSeen
    obstacle: Obstacle | None
    is_late: bool

    @property
    def needs_attention(self) -> bool:
        """Whether something has failed, is late, or cannot run."""
        is_blocked = self.obstacle is not None and self.obstacle.is_fault
        return bool(self.seen.failed) or self.is_late or is_blocked

    @property
    def obstructed_state(self) -> State:
        """The state of the workflows that the obstacle keeps from running."""
        if self.obstacle is not None and self.obstacle.kind == "limit":
            return "sleeping"
        return "due" if self.seen.due else "retrying"


@dataclass(frozen=True, slots=True)
class NameTable:
    """The names, those that need attention first. Unless `is_complete`, there are more to count."""

    rows: Sequence[NameReport]
    is_complete: bool


class Counted(NamedTuple):
    """The numbers of each name and queue. Unless `is_complete`, there are more to count."""

    rows: Sequence[NameSeen]
    is_complete: bool = True


async def read_names(store: Store, queue: str = "") -> NameTable:
    """Returns the table of all queues, or of one."""
    counted, conditions = await together(count_by_name(store), Conditions.read(store))
    return build_table(counted, conditions, queue)


async def count_one_name(store: Store, name: str) -> NameTable:
    """Returns the rows of one name, without obstacles: to find those may scan a large store."""
    counted = await count_by_name(store)
    rows = [NameReport(seen, None, is_late=False) for seen in counted.rows if seen.name == name]
    return NameTable(rows, counted.is_complete)


async def count_by_name(store: Store) -> Counted:
    """Counts the workflows of all queues by name."""
    catalog = name_catalog(store)
    if catalog is None:
        return await _count_first_pages(store)
    return Counted(await catalog.counts_by_name())


def build_table(counted: Counted, conditions: Conditions, queue: str = "") -> NameTable:
    """Returns the numbers with their obstacles, for all queues or for one."""
    sleeping_queues = Counter(one.name for one in counted.rows if one.sleeping)
    rows = [
        _report(one, conditions, sleeps_only_here=sleeping_queues[one.name] == 1)
        for one in counted.rows
        if queue in ("", one.queue)
    ]
    rows = [row for row in rows if not _is_idle_without_name(row)]
    return NameTable(sorted(rows, key=_rank), counted.is_complete)


def _report(seen: NameSeen, conditions: Conditions, *, sleeps_only_here: bool) -> NameReport:
    obstacle = None
    if seen.due or seen.retrying:
        any_id = f"{seen.name}/" if seen.name else None
        obstacle = conditions.find_in_queue(seen.queue, any_id, is_due=bool(seen.due))
    # A limit's wait list does not show queues, so blame it only if the name sleeps in one queue.
    if obstacle is None and seen.sleeping and sleeps_only_here:
        obstacle = conditions.find_limit(seen.name)
    is_old = seen.oldest is not None and seen.oldest <= conditions.fleet.now - queries.LATE
    is_paused = obstacle is not None and obstacle.kind == "paused"
    return NameReport(seen, obstacle, is_late=is_old and not is_paused)


def _is_idle_without_name(row: NameReport) -> bool:
    """Returns whether a row has only sleeping schedules, or sleeping ids without a slash."""
    seen = row.seen
    # A schedule whose name has a slash is counted under a name that begins with the schedule
    # prefix.
    has_name = seen.name and not seen.name.startswith(keys.SCHEDULE)
    return not any((has_name, seen.due, seen.running, seen.retrying, seen.failed, row.obstacle))


def _rank(row: NameReport) -> tuple[bool, int, list[bool], str, str]:
    """Returns the sort key of a row, the worst first.

    It compares counts only by order of magnitude, so that the rows of an open page stay in place.
    """
    seen = row.seen
    digits = len(str(seen.failed + seen.retrying + seen.due))
    troubles = seen.failed, row.is_late, row.obstacle, seen.retrying, seen.due
    signs = [not sign for sign in (*troubles, seen.name)]
    return not row.needs_attention, -digits, signs, seen.name, seen.queue


async def _count_first_pages(store: Store) -> Counted:
    """Counts by name from the first page of each state, for a store without `NameCatalog`."""
    own_queue = other_queues.own_queue(store)
    groups = defaultdict[tuple[str, str], list[Listed]](list)
    is_complete = True
    # Such a store lists the workflows of other queues as waiting, so they go uncounted.
    if offers(store, Locator):
        waiting = await store.workflows(state="waiting", limit=MOST_READ)
        is_complete = not any(one.other_queue for one in waiting)
    for state in NAMED_STATES:
        page = await store.workflows(state=state, limit=MOST_READ + 1)
        is_complete = is_complete and len(page) <= MOST_READ
        for one in page[:MOST_READ]:
            groups[queries.name_of(one.workflow), one.other_queue or own_queue].append(one)
    rows = [_count(name, queue, group) for (name, queue), group in groups.items()]
    return Counted(rows, is_complete)


def _count(name: str, queue: str, workflows: Sequence[Listed]) -> NameSeen:
    states = Counter(one.state for one in workflows)
    dues: list[datetime] = [one.due for one in workflows if one.state == "due" and one.due]
    return NameSeen(
        name,
        queue,
        due=states["due"],
        running=states["running"],
        retrying=states["retrying"],
        sleeping=states["sleeping"],
        failed=states["failed"],
        oldest=min(dues, default=None),
    )
