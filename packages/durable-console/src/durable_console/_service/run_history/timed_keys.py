"""Finds the last workflows of a name whose keys sort by time.

Those are the keys that `delay` generates, and those of a schedule's runs. A catalog lists ids only
in ascending order, so this reads windows of time from the present backwards. It widens a window
that had few runs, and halves one that had more than a page.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from durable_console._service.text.prefixes import common_prefix
from durable_core import Store
from durable_core.contract import Listed, State
from durable_flow.jobs._records.ids import GENERATED_KEY, generated_cursor

EARLIEST = datetime(2020, 1, 1, tzinfo=UTC)
# How far a key's time may be ahead of the store's clock: it may be the local time of any zone.
_AHEAD = timedelta(days=2)
_FIRST_WINDOW = timedelta(minutes=1)
_GROWTH = 4
_MOST_READS = 60


@dataclass(frozen=True, slots=True)
class KeyForm:
    """A form of keys that sort by time.

    Attributes:
        pattern: What such a key looks like.
        cursor: Returns a text that sorts after the keys of earlier times, and before the others.
    """

    pattern: re.Pattern[str]
    cursor: Callable[[datetime], str]

    def fits(self, workflow: str) -> bool:
        """Returns whether an id has such a key."""
        return self.pattern.fullmatch(workflow.partition("/")[2]) is not None

    def end(self, now: datetime) -> str:
        """Returns a text that sorts after all such keys."""
        return self.cursor(now + _AHEAD)


GENERATED = KeyForm(GENERATED_KEY, generated_cursor)


class Found(NamedTuple):
    """The workflows that a search found. `are_last` is false if it gave up before the latest."""

    workflows: list[Listed]
    are_last: bool


async def last_by_key(
    store: Store, name: str, state: State, form: KeyForm, now: datetime, wanted: int
) -> Found:
    """Returns at least the `wanted` last workflows of a state, or all that there are.

    Other keys that sort among them come along.
    """
    found: list[Listed] = []
    size = wanted + 1
    end = now + _AHEAD  # all runs after this time have been read
    since = now - _FIRST_WINDOW
    crowded: datetime | None = None  # more than a page of runs lies between this and `end`
    for _ in range(_MOST_READS):
        first, last = f"{name}/{form.cursor(since)}", f"{name}/{form.cursor(end)}"
        prefix = common_prefix([first, last])
        page = await store.workflows(prefix=prefix, state=state, after=first, limit=size)
        window = [one for one in page if one.workflow <= last]
        if len(window) == size:
            crowded = since
        else:
            found += window
            end = since
            if sum(form.fits(one.workflow) for one in found) >= wanted or end <= EARLIEST:
                return Found(found, are_last=True)
        if crowded is None:
            since = max(now - (now - since) * _GROWTH, EARLIEST)
        else:
            since = crowded + (end - crowded) / 2
    return Found(found, are_last=False)
