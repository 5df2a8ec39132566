"""What a job that snoozes stores.

A snooze has no record, so that a job may poll forever. Its due time is in the wait of the paused
workflow, which the store keeps anyway. [DUR-PAUSE-SAID]

One marker has the time of the first snooze, and begins a *period*. After a revival a job must get
a new period. So the markers are numbered for each round of attempts, and since `GiveUp` ends no
round, it leaves a marker with `None`.
"""

from datetime import UTC, datetime

from durable_core.contract import Listed, Wait
from durable_core.engines.records import count_numbered
from durable_flow.runtime._interface.records import END_SNOOZE, SNOOZE
from durable_flow.runtime.history import History
from durable_flow.runtime.history.reasons import JOB_STEP
lazy from durable_flow.runtime._interface.histories import Inspection

# The prefix of a marker of a first snooze. The number of attempts before the last revival follows
# it, and then a counter.
_PERIOD = "life:snoozing:"


def _prefix_of_round(records: History) -> str:
    step = Inspection(records).call(JOB_STEP)
    last = step.last_attempt
    in_round = 0 if last is None else last.number
    return f"{_PERIOD}{step.ended_tries - in_round}:"


def first_period_key(earlier_attempts: int) -> str:
    """Returns the key of the first snooze marker after a revival, given the attempts before it."""
    return f"{_PERIOD}{earlier_attempts}:1"


def next_period_key(records: History) -> str:
    """Returns the key for the next marker, which begins or ends a period of snoozing."""
    prefix = _prefix_of_round(records)
    return f"{prefix}{count_numbered(records, prefix) + 1}"


def snoozing_since(records: History) -> datetime | None:
    """Returns the time of the first snooze since the job began or was revived, if there is one."""
    prefix = _prefix_of_round(records)
    count = count_numbered(records, prefix)
    since = records[f"{prefix}{count}"] if count else None
    return datetime.fromisoformat(since) if isinstance(since, str) else None


def has_snoozed(records: History) -> bool:
    """Returns whether a job has ever snoozed, also before a revival."""
    return any(key.startswith(_PERIOD) for key in records)


def snooze_until(due: datetime) -> Wait:
    """Returns the wait of a snooze."""
    return Wait("time", JOB_STEP, due, SNOOZE)


def last_snooze_due(one: Listed) -> datetime | None:
    """Returns the due time of the snooze with which a job has last paused, if it has."""
    dues = (wait.due for wait in one.waiting if (wait.kind, wait.type) == ("time", SNOOZE))
    return next(dues, None)


def end_request_key(due: datetime) -> str:
    """Returns the record key of a request to end the snooze that is due at `due`, and no other."""
    return END_SNOOZE + due.astimezone(UTC).isoformat()
