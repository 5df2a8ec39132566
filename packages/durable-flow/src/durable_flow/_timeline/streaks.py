"""How long a run has been failing. A *streak* is a series of failures with no success between."""

from collections.abc import Iterator, Mapping
from datetime import timedelta

from durable_core import Retry
from durable_core.contract import Checkpointer, Listed, Written
from durable_core.engines.stores import load_at_least
from durable_flow.jobs._records.snoozes import first_period_key, has_snoozed
from durable_flow.runtime._interface.histories import Streak, open_streaks, unreadable_streak

_NONE = timedelta(0)
_MOST_RECORDS = 300  # a longer history is read only from this many records before its end
_MEAN_JITTER = 0.75
# If an attempt begins this long after it was due, the job may have snoozed in between.
_LATE = timedelta(seconds=10)


def estimate_pass_streak(one: Listed) -> timedelta:
    """Estimates how long the worker has been retrying a whole run, which leaves no records.

    It assumes that the delay has doubled from a second up to the present one.
    """
    if one.first is None or one.failed_at is None:
        return _NONE
    default = Retry()
    retried_at = one.moved if one.state == "running" else one.due
    longest = (retried_at or one.failed_at) - one.failed_at
    if default.most / 2 <= longest <= default.most:
        # Use the mean of the longest delay, or its jitter would make the estimate jump each time.
        longest = default.most * _MEAN_JITTER
    delays_left = max(0, (one.attempt or 1) - 2)
    lasted, delay = _NONE, default.first * _MEAN_JITTER
    while delays_left and delay < longest:
        lasted += delay
        delay *= 2
        delays_left -= 1
    return min(lasted + delays_left * longest, one.failed_at - one.first)


async def read_step_streak(checkpointer: Checkpointer, one: Listed) -> timedelta:
    """Returns for how long a step that is still retried has been failing, the longest of any.

    Raises: `NotParsed`.
    """
    try:
        if one.records > _MOST_RECORDS:
            return await _read_ends_of_streak(checkpointer, one)
        return await _read_whole_streak(checkpointer, one)
    except (ValueError, TypeError) as error:
        raise unreadable_streak(one.workflow) from error


async def _read_whole_streak(checkpointer: Checkpointer, one: Listed) -> timedelta:
    history = await checkpointer.history(one.workflow)
    records = {key: written.value for key, written in history.items()}
    longest = _NONE
    for streak in _current_streaks(records, one):
        first = (
            _first_since_snooze(history, records, streak) if has_snoozed(records) else streak.first
        )
        longest = max(longest, history[streak.key(streak.last)].at - history[streak.key(first)].at)
    return longest


async def _read_ends_of_streak(checkpointer: Checkpointer, one: Listed) -> timedelta:
    """Measures a series of failures from its two ends, without reading a long history whole.

    A partial read has no times of writing, so this counts from when the first retry was due.
    """
    latest = await checkpointer.load(one.workflow, skip=one.records - _MOST_RECORDS)
    streaks = list(_current_streaks(latest, one))
    if not streaks or one.failed_at is None:
        return _NONE
    first_keys = [streak.key(streak.first) for streak in streaks]
    first_snooze = first_period_key(streaks[0].first - 1)
    earliest = await load_at_least(checkpointer, one.workflow, [*first_keys, first_snooze])
    # The job has snoozed, so only the records' times show which failures were in a row.
    if first_snooze in earliest:
        return await _read_whole_streak(checkpointer, one)
    dues = filter(None, (streak.due(earliest, streak.first) for streak in streaks))
    return one.failed_at - min(dues, default=one.failed_at)


def _current_streaks(records: Mapping[str, object], one: Listed) -> Iterator[Streak]:
    """Yields the failure series of steps that are still retried, unlike the loser of a race."""
    awaited = {wait.key for wait in one.waiting}
    for streak in open_streaks(records):
        due = streak.due(records, streak.last)
        is_due_later = due is not None and one.failed_at is not None and due >= one.failed_at
        if streak.step in awaited or is_due_later:
            yield streak


def _first_since_snooze(
    history: Mapping[str, Written], records: Mapping[str, object], streak: Streak
) -> int:
    """Returns the position of a streak's first failure after the job's last snooze.

    A snooze has no record. It shows only in that the next attempt begins later than it was due.
    """
    for position in range(streak.last, streak.first, -1):
        failure = history[streak.key(position)]
        began = failure.at - (failure.took or _NONE)
        due = streak.due(records, position - 1)
        if due is None or began - due >= _LATE:
            return position
    return streak.first
