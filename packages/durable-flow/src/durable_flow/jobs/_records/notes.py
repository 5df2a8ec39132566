"""What a worker notes of a job, because the store's catalog is about to forget it.

A fork copies none of these records.
"""

from durable_core import keys

TRIED = f"{keys.LIFE}tried"
"""The job has lost a worker or has failed, so its function may have begun without a record."""
AT_CLOSED_LIMIT = f"{keys.LIFE}closed limit"
"""The job has met a limit of 0, so a failure in the catalog does not show that it has begun."""
CANCELLED_JOB = f"{keys.LIFE}cancelled job"
"""The workflow is a job, and ends as cancelled. The value is its queue, or `None` if unknown."""
