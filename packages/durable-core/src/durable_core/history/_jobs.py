"""What a worker notes of a job, because the store's catalog is about to forget it.

A fork copies neither record.
"""

from durable_core import keys

LOST_WORKER = f"{keys.LIFE}lost worker"
"""A worker has died with the job, so its function may have begun."""
CANCELLED_JOB = f"{keys.LIFE}cancelled job"
"""The workflow is a job, and ends as cancelled. The value is its queue, or `None` if unknown."""
