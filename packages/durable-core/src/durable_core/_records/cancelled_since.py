"""The time from which a cancellation counts, if its request is written later than that."""

from datetime import datetime

from durable_core import keys
from durable_core._records.records import Records
from durable_core.history._deadlines import current_deadline
from durable_core.history._times import moment_at


def cancelled_since(records: Records) -> datetime | None:
    """Returns the earlier of a passed deadline and an ancestor's cancellation, if there is one."""
    moments = [records.cancelled_above]
    if keys.STARTED_AT in records:
        deadline = current_deadline(records, moment_at(records, keys.STARTED_AT))
        if deadline is not None and deadline <= records.claim.now():
            moments.append(deadline)
    return min(filter(None, moments), default=None)
