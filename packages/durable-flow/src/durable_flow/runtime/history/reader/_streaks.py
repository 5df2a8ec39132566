"""Finds the steps that keep failing. It needs only the last records of a long history."""

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import NamedTuple

from durable_core import keys
from durable_core.engines.records import read_attempt
from durable_core.errors import NotParsed


class Streak(NamedTuple):
    """The consecutive failures of one step, numbered from `first` to `last` under `prefix`."""

    prefix: str
    step: str
    first: int
    last: int

    def key(self, position: int) -> str:
        """Returns the key of one of the failures."""
        return f"{self.prefix}{position}:{self.step}"

    def due(self, records: Mapping[str, object], position: int) -> datetime | None:
        """Returns when the retry after one of the failures was due, if `records` have that."""
        record = records.get(self.key(position))
        if isinstance(record, str):  # the retry of a step in a background task stores only a time
            return datetime.fromisoformat(record)
        attempt = read_attempt(record)
        return None if attempt is None else attempt.due


def unreadable_streak(workflow: str) -> NotParsed:
    """Returns the error for a failed attempt's record that was decoded with the wrong codec."""
    return NotParsed(workflow, keys.AGAIN, "", "it is not an attempt")


def open_streaks(records: Mapping[str, object]) -> Iterator[Streak]:
    """Yields the streak of each step that has not ended, and has a time for its next attempt."""
    last_positions: dict[tuple[str, str], int] = {}
    for prefix in keys.AGAIN, keys.BACKGROUND:
        for key in records:
            position, _, step = key.removeprefix(prefix).partition(":")
            if key.startswith(prefix) and position.isdecimal():
                last_positions[prefix, step] = int(position)
    for (prefix, step), last in last_positions.items():
        streak = Streak(prefix, step, 1, last)
        if streak.due(records, last) is None or step in records or keys.FAILED + step in records:
            continue
        if attempt := read_attempt(records[streak.key(last)]):
            # A retry of the workflow restarts the attempt numbers, so count only the failures since
            # then.
            streak = streak._replace(first=max(1, last - attempt.number + 1))
        yield streak
