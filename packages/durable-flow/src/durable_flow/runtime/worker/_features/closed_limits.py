"""Retries a workflow that has met a `Limit` of 0.

[RUN-WORK-CLOSED-LIMIT] A workflow that raises the error of a `Limit` of 0 is tried again after
    20 to 40 seconds, without end and without using up an attempt, because the number may change.
    That does not hold for a `Limit` that a step function makes, or for a job that is cancelled.
"""

from datetime import timedelta

from durable_core import Retry
from durable_flow.runtime._marks import is_of_closed_limit
from durable_flow.runtime.worker._features.registration import Registration

_RETRY = Retry(first=timedelta(seconds=40))


def _backoff_after(
    _settings: object, _failures: int, error: BaseException | None, _workflow: str
) -> timedelta | None:
    """Returns the delay after such an error, or `None` for another."""
    return _RETRY.delay(1) if is_of_closed_limit(error) else None


REGISTRATION = Registration(backoff=_backoff_after)
