"""What the runtime has to know of schedules, which `durable_flow.schedule` implements."""

import re

from durable_core import keys
from durable_core.engines.records import History
from durable_flow.runtime.history._records import LAST_END
from durable_flow.runtime.history._revivals import REVIVED
from durable_flow.runtime.history.signals import signals_in

SCHEDULED_KEY = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?[+-]\d\d:\d\d")
"""The last part of the id of a schedule's run."""
ADMITTED = f"{keys.ENDED}durable:admitted/"  # every store accepts `ended:` [DUR-ARRIVE-ENGINE]
"""Followed by the id of a retry: the schedule lets the retried run begin."""
SCHEDULES_TURN = "its turn in the schedule"
"""The key of a retried run's wait for that record."""

_MEMO = "durable:memo/"


def schedule_name_of(workflow: str) -> str | None:
    """Returns the name of the schedule whose run would have an id, or `None` for another id."""
    name, _, key = workflow.rpartition("/")
    return name if name and SCHEDULED_KEY.fullmatch(key) else None


def admission_key(records: History) -> str | None:
    """Returns the key of the record that a run needs since its last retry, or `None` without one.

    A run is retried by a request of `revive`, or restarted after it has ended as cancelled.
    """
    if retries := [key.removeprefix(REVIVED) for key in records if key.startswith(REVIVED)]:
        return ADMITTED + retries[-1]
    if keys.LIFE in records and any(signal.key == LAST_END for signal in signals_in(records)):
        return ADMITTED + str(records[keys.LIFE])
    return None


def memo_id(schedule: str) -> str:
    """Returns the id under which a schedule keeps what has to outlast its records."""
    return _MEMO + schedule.removeprefix(keys.SCHEDULE)
