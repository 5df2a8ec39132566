"""What a worker notes of a job, because the store's catalog is about to forget it.

A fork copies neither record.
"""

from durable_core import keys

TRIED = f"{keys.LIFE}tried"
"""The job has lost a worker or has failed, so its function may have begun without a record."""
CANCELLED_JOB = f"{keys.LIFE}cancelled job"
"""The workflow is a job, and ends as cancelled. The value is its queue, or `None` if unknown."""
