"""Reads the deadline that a workflow was started with. A fork has none. [RUN-START-DEADLINE]"""

from collections.abc import Mapping
from datetime import datetime

from durable_core import keys
from durable_core.contract import Written
from durable_core.engines.records import History
from durable_flow.runtime.history._calls import calls_in, cancel_marks
from durable_flow.runtime.history._context import is_deadline_lifted
from durable_flow.runtime.history.signals import signals_in
from durable_flow.runtime.history.starts import start_note

OVERDUE = "its deadline has passed"
"""The value of the request to cancel that a worker records at a workflow's deadline."""


def current_deadline(records: History, started: datetime) -> datetime | None:
    """Returns the deadline of a workflow that was started at `started`, if one still applies."""
    deadline = start_note(records).deadline_after(started)
    if deadline is None or is_deadline_lifted(records, signals_in(records)):
        return None
    return deadline


def first_late_call(records: History, history: Mapping[str, Written]) -> str | None:
    """Returns the key of the first message with `start=` that was stored after the deadline."""
    started = history.get(keys.STARTED)  # it is missing if the workflow was just deleted
    deadline = None if started is None else current_deadline(records, started.at)
    if deadline is None:
        return None
    stored_calls = (call for call in calls_in(records) if call in history)
    return next((call for call in stored_calls if history[call].at >= deadline), None)


def is_cancelled_by_deadline(records: History) -> bool:
    """Returns whether a workflow's own deadline has cancelled it. A child gets only the reason."""
    is_overdue = keys.CANCEL in records and records[keys.CANCEL] == OVERDUE
    return is_overdue and start_note(records).deadline is not None


def is_cancelled_only_by_deadline(records: History) -> bool:
    """Returns whether a workflow's deadline cancelled it, and no `cancel` hit messages since."""
    return is_cancelled_by_deadline(records) and not cancel_marks(records)
