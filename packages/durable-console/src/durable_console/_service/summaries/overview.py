"""All that the overview shows. Each costly view of the store is read once, beside the others."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from durable_console._service.fleet.state_counts import correct_counts
from durable_console._service.reading import estimates, queries
from durable_console._service.reading.concurrency import together
from durable_console._service.reading.held import HeldRuns, find_held
from durable_console._service.reading.held_up_keys import (
    HeldUpKeys,
    find_held_up_keys,
    sample_by_name,
)
from durable_console._service.reading.idle_keys import IdleKeys, count_idle_keys
from durable_console._service.reading.known_names import KnownNames, known_names
from durable_console._service.reading.long_retries import LongRetry, find_long_retries
from durable_console._service.reading.search import Hung, WorkflowFilter
from durable_console._service.reading.shared_errors import SharedError, shared_errors
from durable_console._service.status.left_out import find_lately_missing_undos
from durable_console._service.status.obstacles import Conditions
from durable_console._service.summaries import names, schedules
from durable_core import Store
from durable_core.contract import Listed, Minute, State

_SUSPENDED: tuple[State, ...] = tuple(state for state in queries.MAY_ASK if state != "running")
_READS_FOR_NAMES = 24
# Missing undos are shown only this long, because nothing records that one was done by hand.
_UNDOS_SHOWN_FOR = timedelta(days=1)


@dataclass(frozen=True, slots=True)
class Overview:
    """The state of a store.

    Attributes:
        late: The first workflows that have waited too long for a worker.
        known: The first names of the store, healthy ones included.
        counts: How many runs are in each state, without the `idle_keys`.
        missing_undos: The undos that the latest runs have given up or left out, by id.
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
    held: HeldRuns
    held_up: Sequence[HeldUpKeys]
    shared_errors: Sequence[SharedError]
    idle_keys: IdleKeys
    missing_undos: Mapping[str, Sequence[str]]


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
    # Waiting workflows are not counted by name, so with any of those the set would be incomplete.
    if counted.is_complete and not counts["waiting"]:
        unended = {
            row.name for row in counted.rows if row.due + row.running + row.retrying + row.sleeping
        }
    counts = correct_counts(store, counts, counted.rows)
    table = names.build_table(counted, conditions)
    held, retrying, idle_keys, missing_undos = await together(
        find_held(store),
        sample_by_name(store, "retrying"),
        count_idle_keys(store, counts),
        find_lately_missing_undos(store, conditions.fleet.now - _UNDOS_SHOWN_FOR),
    )
    held_up = (await find_held_up_keys(store, retrying=retrying)).entities
    explained = {queries.name_of(one.line) for one in held_up} | {
        row.seen.name for row in table.rows if row.obstacle and row.obstacle.kind == "unknown name"
    }
    return Overview(
        idle_keys.subtracted_from(counts),
        conditions,
        table,
        ended,
        late,
        hung=await Hung.among(store, running),
        asking=queries.Asking([*asking.workflows, *also_asking], asking.are_all),
        troubled_schedules=await schedules.in_trouble(store, conditions, unended),
        known=known,
        long_retries=(await find_long_retries(store)).runs,
        held=held,
        held_up=held_up,
        shared_errors=shared_errors(retrying, but=explained),
        idle_keys=idle_keys,
        missing_undos=missing_undos,
    )


async def _count_and_find_asking(store: Store) -> tuple[estimates.Counts, queries.Asking]:
    counts = await estimates.read_counts(store)
    return counts, await queries.asking(store, counts, states=_SUSPENDED)
