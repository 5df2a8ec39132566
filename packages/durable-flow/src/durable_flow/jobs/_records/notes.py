"""What a worker notes of a job, because the store's catalog is about to forget it.

A fork copies none of these records.
"""

from durable_core import keys

TRIED = f"{keys.LIFE}tried"
"""Marks a job that has failed or lost a worker, so its function may have begun without a record."""
AT_CLOSED_LIMIT = f"{keys.LIFE}closed limit"
"""Marks a job that has met a limit of 0: its listed failure does not show that it has begun."""
CANCELLED_JOB = f"{keys.LIFE}cancelled job"
"""Marks a workflow as a job that was cancelled. The value is its queue, or `None` if unknown."""
