"""All that the overview shows. Each costly view of the store is read once, beside the others."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from durable_console._service.fleet.state_counts import correct_counts
from durable_console._service.reading import estimates, queries
from durable_console._service.reading.concurrency import together
from durable_console._service.reading.held_up_keys import HeldUpKeys, find_held_up_keys
from durable_console._service.reading.known_names import KnownNames, known_names
from durable_console._service.reading.long_retries import LongRetry, find_long_retries
from durable_console._service.reading.search import Hung, WorkflowFilter
from durable_console._service.status.obstacles import Conditions
from durable_console._service.summaries import names, schedules
from durable_core import Store
from durable_core.contract import Listed, Minute, State

_SUSPENDED: tuple[State, ...] = tuple(state for state in queries.MAY_ASK if state != "running")
_READS_FOR_NAMES = 24


@dataclass(frozen=True, slots=True)
class Overview:
    """The state of a store.

    Attributes:
        late: The first workflows that have waited too long for a worker.
        known: The first names of the store, healthy ones included.
    """

    counts: estimates.Counts
    conditions: Conditions
    names: names.NameTable
    ended: Sequence[Minute]
    late: Sequence[Listed]
    hung: Hung
    asking: queries.Asking
    troubled_schedules: Sequence[schedules.ScheduleReport]
    known: KnownNames
    long_retries: Sequence[LongRetry]
    held_up: Sequence[HeldUpKeys]


async def read_overview(store: Store, since: datetime, most_late: int) -> Overview:
    """Returns the overview, with the workflows that have ended `since` a moment."""
    (counts, asking), conditions, counted, ended, late, known = await together(
        _count_and_find_asking(store),
        Conditions.read(store),
        names.count_by_name(store),
        store.ended(since),
        queries.late(store, limit=most_late),
        known_names(store, _READS_FOR_NAMES),
    )
    running = conditions.fleet.running
    if running is None:
        running = await WorkflowFilter(state="running").all(store)
    also_asking = [one for one in running if await queries.has_open_question(store, one)]
    unended = None
    if counted.is_complete and not counts["waiting"]:  # which are not counted by name
        unended = {
            row.name for row in counted.rows if row.due + row.running + row.retrying + row.sleeping
        }
    return Overview(
        correct_counts(store, counts, counted.rows),
        conditions,
        names.build_table(counted, conditions),
        ended,
        late,
        hung=await Hung.among(store, running),
        asking=queries.Asking([*asking.workflows, *also_asking], asking.are_all),
        troubled_schedules=await schedules.in_trouble(store, conditions, unended),
        known=known,
        long_retries=(await find_long_retries(store)).runs,
        held_up=(await find_held_up_keys(store)).entities,
    )


async def _count_and_find_asking(store: Store) -> tuple[estimates.Counts, queries.Asking]:
    counts = await estimates.read_counts(store)
    return counts, await queries.asking(store, counts, states=_SUSPENDED)
