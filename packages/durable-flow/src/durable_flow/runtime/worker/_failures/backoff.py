"""Keeps messages, answers and the ends of children from using up a failing workflow's attempts.

Each such arrival makes the workflow due, and no store keeps the time at which its backoff would
have ended. So a marker does: see `durable_flow.runtime.history._backoffs`.

[RUN-WORK-ARRIVAL] A message, a signal, an answer or a child's end retries a failing workflow
    immediately, within the bound of RUN-WORK-THROTTLE. From the second failure in a row, a failure
    that counts notes when its backoff ends, if something has arrived since the last such note. A
    pass that begins before that time and after a further arrival uses up no attempt. So under
    steady arrivals the retries last about as long as the policy says, and then end. A repeated
    `signal` or `answer` is an arrival too, unless its client is joined.
"""

from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime, timedelta

from durable_core import keys
from durable_core.contract import Durable
from durable_core.engines.stores import starts_only_once
from durable_core.errors import Fenced
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._backoffs import (
    REPEATED,
    Backoff,
    backoff_key,
    count_backoffs,
    last_backoff,
)

_ARRIVALS = (keys.INBOX, keys.ENDED)
_MOST_FOR_REPEATS = 300  # notes: endless retries must not fill the history after a repeat


def is_woken_early(records: Records, failed_passes: int, began: datetime) -> bool:
    """Returns whether an arrival has cut a noted backoff short."""
    noted = last_backoff(records) if failed_passes else None
    if noted is None or noted.failures > failed_passes:  # the count has started over since
        return False
    return began < noted.due and _has_arrival_since(noted, records)


async def note_backoff(
    store: Durable, active: WorkerPass, failures: int, again_in: timedelta
) -> None:
    """Tries once to write the note, which must not keep the failure from the store."""
    if failures == 1 or not _needs_note(store, active):
        return
    records = active.records
    key = backoff_key(count_backoffs(records) + 1)
    values = _count_values(records.loaded)  # what has come during the pass wakes the next one
    backoff = Backoff(failures, records.claim.now() + again_in, values)
    with suppress(Exception, Fenced):
        await records.checkpointer.record(records.claim.holder, key, backoff.as_record())


def _needs_note(store: Durable, active: WorkerPass) -> bool:
    records = active.records
    if (noted := last_backoff(records)) is not None:
        return _has_arrival_since(noted, records)
    if not starts_only_once(store):  # a repeated start looks for the first note [RUN-START-REPEAT]
        return True
    return active.has_answers or any(key.startswith(_ARRIVALS) for key in records)


def _has_arrival_since(noted: Backoff, records: Records) -> bool:
    """Only the first repeat leaves a record, so any later wakeup may be another."""
    if REPEATED in records and count_backoffs(records) < _MOST_FOR_REPEATS:
        return True
    return _count_values(records.loaded) > noted.values


def _count_values(names: Iterable[str]) -> int:
    """Counts the results of steps too, because the key of an answer looks the same."""
    return sum(key.startswith(_ARRIVALS) or not keys.is_reserved(key) for key in names)
