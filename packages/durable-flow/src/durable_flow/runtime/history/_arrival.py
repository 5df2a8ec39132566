"""The moment from which a cancellation counts, which decides whether a due sleep still returns.

A fork copies none of these markers.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import datetime

from durable_core import keys
from durable_core.contract import Written
from durable_core.engines.records import BACKOFF, History
from durable_flow.runtime.history._deadlines import current_deadline
from durable_flow.runtime.history._times import moment_at

COUNTS_FROM = "life:cancel-counts-from"
"""Holds a time. No sleep that ends later returns until a call is chosen to raise `Cancelled`."""
SPARED = "life:spared:"
"""Key prefix, followed by the id of a child that a shield keeps from its parent's cancellation."""
AWAITS_PARENT = "life:awaits-parent"
"""The moment at which a child began to wait for its parent to pass a cancellation on."""

# The prefixes of the records that a worker writes without running the workflow function.
_WITHOUT_FUNCTION = (keys.CANCEL, keys.BEGAN, keys.ENDED, BACKOFF, AWAITS_PARENT)


def cancellations_in(written: Mapping[str, Written], now: datetime) -> list[datetime]:
    """Returns when the request to cancel was stored, and the deadline if that has passed."""
    moments = [written[keys.CANCEL].at] if keys.CANCEL in written else []
    if keys.STARTED in written:
        records = {key: one.value for key, one in written.items()}
        deadline = current_deadline(records, written[keys.STARTED].at)
        if deadline is not None and deadline <= now:
            moments.append(deadline)
    return moments


def after_progress(arrival: datetime, written: Mapping[str, Written], token: int) -> datetime:
    """Returns `arrival`, or the time of an earlier pass's last write if that is later.

    `arrival` is when the cancellation came, and `token` is the fencing token of the current pass.
    An earlier pass may have continued past a sleep, and what it has recorded must stay valid.
    """
    writes = (
        one.at
        for key, one in written.items()
        if one.token not in (None, token) and not key.startswith(_WITHOUT_FUNCTION)
    )
    return max([arrival, *writes])


def timer_ends(records: History, *prefixes: str) -> Iterator[datetime]:
    """Yields the recorded ends of sleeps or timeouts, by the prefixes of their keys."""
    for key in records:
        if key.startswith(prefixes):
            # In data format 1, such a key may hold the result of a step instead of a time.
            with suppress(ValueError):
                if (end := moment_at(records, key)).tzinfo is not None:
                    yield end
