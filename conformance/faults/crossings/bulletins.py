"""Schedules: a bulletin is due each second, and backfills add those of the past."""

from datetime import UTC, datetime, timedelta
from typing import Final

from conformance.faults.crossings.draws import draw
from durable_flow.runtime import Run

BULLETIN: Final = "bulletin"
EVERY: Final = timedelta(seconds=1)
_LONG_AGO: Final = datetime(2000, 1, 1, tzinfo=UTC)
_IN_A_BACKFILL: Final = 3


def times_of_backfill(number: int) -> list[datetime]:
    """Returns due times that neither the clock nor another backfill reaches."""
    first = _LONG_AGO + number * _IN_A_BACKFILL * EVERY
    return [first + place * EVERY for place in range(_IN_A_BACKFILL)]


def bulletin_at(key: int, due: datetime) -> str:
    """Returns the id of a run of the schedule with this key."""
    return f"{BULLETIN}/{key}/{due.isoformat()}"


async def bulletin(run: Run[object]) -> str:
    """Returns its ticket."""
    return await run.step("draw", draw)
