"""The moment from which a cancellation counts, and the timers that it has come before.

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
"""A moment. Until a call is chosen to raise `Cancelled`, no sleep that ends later returns."""
SPARED = "life:spared:"
"""Followed by the id of a child that a shield keeps running, although its parent is cancelled."""
AWAITS_PARENT = "life:awaits-parent"
"""The moment at which a child began to wait for its parent to pass a cancellation on."""

# what a worker writes without running the workflow function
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
    """Returns `arrival`, or the last write of a pass before `token` if that is later.

    Such a pass may have gone on after a sleep, and what it has recorded stays.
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
            with suppress(ValueError):  # the result of a step in data format 1
                if (end := moment_at(records, key)).tzinfo is not None:
                    yield end
