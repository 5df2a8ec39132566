"""The hooks with which flow withdraws a job, runs it again, or holds it at a limit of 0."""

from durable_core._marks import is_of_closed_limit, mark_closed_limit
from durable_core.history._jobs import AT_CLOSED_LIMIT, CANCELLED_JOB, TRIED
from durable_core.history.waiters import end_record

__all__ = [
    "AT_CLOSED_LIMIT",
    "CANCELLED_JOB",
    "TRIED",
    "end_record",
    "is_of_closed_limit",
    "mark_closed_limit",
]
