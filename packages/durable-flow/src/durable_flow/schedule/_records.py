"""What a schedule stores outside its own history: the ids of its runs, and the like.

Jobs, forks and the console read these too. `_state` has the input and the messages of a schedule.
"""

import re
from datetime import datetime

from durable_core import keys
from durable_core.engines.records import History
from durable_flow.runtime._interface.later_runs import LAST_END
from durable_flow.runtime._interface.operators import REVIVED
from durable_flow.runtime.history.signals import signals_in

SCHEDULED_KEY = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?[+-]\d\d:\d\d")
"""The last part of the id of a schedule's run."""
ADMITTED = f"{keys.ENDED}durable:admitted/"  # every store accepts `ended:` [DUR-ARRIVE-ENGINE]
"""Prefix of the record by which a schedule lets a retried run begin, before the retry's id."""
SCHEDULES_TURN = "its turn in the schedule"
"""The name of the wait in which a retried run waits for its `ADMITTED` record."""

_MEMO = "durable:memo/"


# The ids of runs, which sort by time


def run_id(name: str, due: datetime) -> str:
    """Returns the id of a schedule's run."""
    return f"{name}/{due.isoformat()}"


def schedule_name_of(workflow: str) -> str | None:
    """Returns the name of the schedule whose run would have an id, or `None` for another id."""
    name, _, key = workflow.rpartition("/")
    return name if name and SCHEDULED_KEY.fullmatch(key) else None


def due_time(name: str, workflow: str) -> datetime | None:
    """Returns the time in a `run_id`, or `None` for another id."""
    try:
        due = datetime.fromisoformat(workflow.removeprefix(f"{name}/"))
    except ValueError:
        return None
    return due if due.tzinfo is not None else None


def scheduled_cursor(moment: datetime) -> str:
    """Returns a text that sorts after the keys of runs before a moment, and before the others."""
    return f"{moment:%Y-%m-%dT%H:%M:%S}"


def offset_in_id(due: datetime) -> str:
    """Returns the offset from UTC with which the `run_id` of a moment ends."""
    return due.isoformat(timespec="seconds")[len("2000-01-01T00:00:00") :]


# Retried runs


def admission_key(records: History) -> str | None:
    """Returns the key of the record that lets a retried run begin, or `None` if not retried.

    A run is retried by a request of `revive`, or restarted after it has ended as cancelled.
    """
    if retries := [key.removeprefix(REVIVED) for key in records if key.startswith(REVIVED)]:
        return ADMITTED + retries[-1]
    if keys.LIFE in records and any(signal.key == LAST_END for signal in signals_in(records)):
        return ADMITTED + str(records[keys.LIFE])
    return None


# Cancelled schedules


def memo_id(schedule: str) -> str:
    """Returns the id under which a cancelled schedule keeps its state, to outlast its records."""
    return _MEMO + schedule.removeprefix(keys.SCHEDULE)
