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
# After a repeated signal, every failure notes its backoff. This bounds the number of those notes,
# so that endless retries do not fill the history.
_MOST_FOR_REPEATS = 300


def is_woken_early(records: Records, failed_passes: int, began: datetime) -> bool:
    """Returns whether a message, a signal or a child's end has cut the last backoff short."""
    noted = last_backoff(records) if failed_passes else None
    # A note with more failures is stale: the count of failures has been reset since.
    if noted is None or noted.failures > failed_passes:
        return False
    return began < noted.due and _has_arrival_since(noted, records)


async def note_backoff(
    store: Durable, active: WorkerPass, failures: int, again_in: timedelta
) -> None:
    """Records when the coming backoff ends, so that a later pass can tell that it is early.

    It tries only once and ignores errors, because the failure must be sent in any case.
    """
    if failures == 1 or not _needs_note(store, active):
        return
    records = active.records
    key = backoff_key(count_backoffs(records) + 1)
    # Count only the records that were loaded: one that arrived during this pass wakes the next
    # pass, and has to be new to it.
    values = _count_values(records.loaded)
    backoff = Backoff(failures, records.claim.now() + again_in, values)
    with suppress(Exception, Fenced):
        await records.checkpointer.record(records.claim.holder, key, backoff.as_record())


def _needs_note(store: Durable, active: WorkerPass) -> bool:
    records = active.records
    if (noted := last_backoff(records)) is not None:
        return _has_arrival_since(noted, records)
    # Where a repeated start wakes the workflow, it first checks for a noted backoff, so write the
    # first note in any case. [RUN-START-REPEAT]
    if not starts_only_once(store):
        return True
    return active.has_answers or any(key.startswith(_ARRIVALS) for key in records)


def _has_arrival_since(noted: Backoff, records: Records) -> bool:
    """Returns whether a message, a signal or a child's end may have arrived since the note.

    Only the first repeated signal leaves a record, so after it any wakeup may be another repeat.
    """
    if REPEATED in records and count_backoffs(records) < _MOST_FOR_REPEATS:
        return True
    return _count_values(records.loaded) > noted.values


def _count_values(names: Iterable[str]) -> int:
    """Counts the messages, answers and ends of children among these record keys.

    The results of steps count too, because their keys look like those of answers.
    """
    return sum(key.startswith(_ARRIVALS) or not keys.is_reserved(key) for key in names)
