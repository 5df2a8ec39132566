"""Keeps workers of 0.4 and earlier from a schedule that has an input or an interval.

Clauses: [RUN-SCHEDULE-OLDER]

Such a worker drops the unknown fields of a plan, and so would start runs, and write the next round,
without the input. The worker takes an unreadable plan for a broken plan, and overwrites the plan
too. So the worker's pass has to fail: the round then stays unchanged, and is retried.
"""

from datetime import UTC, datetime
from typing import cast

from durable_core._flow import with_metadata

_STATE = "state"
_REASON = "this schedule has an input or an interval, and needs a worker of 0.5 or later"
_EARLIEST = datetime.min.replace(tzinfo=UTC)

NO_PERIOD = (_EARLIEST, _EARLIEST)
"""The `backfill` of a message with such a plan.

An older worker discards an unreadable message. At this period the worker raises `OverflowError`.
"""


def sealed(state: object, due: datetime, *, paused: bool) -> object:
    """Returns an input at which `run.input(object)` raises `NotParsed`. [RUN-VALUE-STEP]

    If a codec drops the metadata, an older worker finds no plan. The worker then starts nothing,
    and keeps `due` and `paused` for the next call of `schedule`.
    """
    envelope = {_STATE: state, "due": due.isoformat(), "paused": paused}
    return with_metadata(
        envelope, {"refusal": {"reason": _REASON, "parser": "object", "is_lost": True}}
    )


def unsealed(stored: object) -> object:
    """Returns the state in the input of a round, whether or not that is sealed."""
    if not isinstance(stored, dict):
        return stored
    fields = cast("dict[str, object]", stored)  # as every stored dict is
    return fields.get(_STATE, fields)
