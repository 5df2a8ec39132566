"""The stored form of timers that fire again and again, as in a loop that polls.

[RUN-ORDER-TICKS] Timers that fire in a loop, with no other event in between, are one change of the
    order. The size of the change does not depend on the number of timers, except for a few bits per
    tick if several loops take turns.

The names of a loop's timers differ in the last number. So the change has each loop's first name:

    {"ticks": ["sleep in poll#2"], "count": 2000}

Each name fires once, and the last loop continues. If loops take turns instead, `turns` has the
index of the loop for each tick, compressed.
"""

import base64
import zlib
from collections.abc import Iterator
from itertools import chain, repeat
from typing import NotRequired, TypedDict


class StoredTicks(TypedDict):
    """The entry in a `life:order:` record that stands for many timers that fired in a row."""

    ticks: list[str]
    count: int
    turns: NotRequired[str]
    at: NotRequired[int]


class Ticks:
    """Timers that have fired one after the other, and are not recorded yet.

    Attributes:
        at: The index at which the first was inserted, or `None` if appended.
    """

    def __init__(self, index: int, *, is_appended: bool) -> None:
        self.at: int | None = None if is_appended else index
        self._index = index
        self._first_names: list[str] = []
        # Maps the name of each loop's next timer to the loop's index in `_first_names`.
        self._upcoming: dict[str, int] = {}
        self._turns: list[int] = []

    def ends_at(self, index: int) -> bool:
        """Returns whether an event at this index of the order directly follows these timers."""
        return index == self._index + len(self._turns)

    def add(self, name: str) -> None:
        """Notes that a timer has fired."""
        loop = self._upcoming.pop(name, len(self._first_names))
        if loop == len(self._first_names):
            self._first_names.append(name)
        self._upcoming[_successor(name)] = loop
        self._turns.append(loop)

    def as_change(self) -> StoredTicks:
        """Returns the stored form."""
        change: StoredTicks = {"ticks": self._first_names, "count": len(self._turns)}
        if self._turns != list(_plain_turns(change)):
            text = ",".join(map(str, self._turns))
            change["turns"] = base64.b64encode(zlib.compress(text.encode(), 9)).decode()
        if self.at is not None:
            change["at"] = self.at
        return change


def names_of(change: StoredTicks) -> Iterator[str]:
    """Returns the timers of a stored change, in firing order.

    Raises: `ValueError` or `LookupError` if the change is damaged.
    """
    names = list(change["ticks"])
    if (turns := change.get("turns")) is None:
        loops = _plain_turns(change)
    else:
        try:
            loops = map(int, zlib.decompress(base64.b64decode(turns)).split(b","))
        except zlib.error as error:
            raise ValueError(str(error)) from error
    for loop in loops:
        yield names[loop]
        names[loop] = _successor(names[loop])


def _plain_turns(change: StoredTicks) -> Iterator[int]:
    """Returns the loop of each tick if `turns` is missing: each loop once, then only the last."""
    loops = len(change["ticks"])
    return chain(range(loops), repeat(loops - 1, change["count"] - loops))


def _successor(name: str) -> str:
    stem, _, number = name.rpartition("#")
    return f"{stem}#{int(number) + 1}" if number.isdecimal() else f"{name}#2"
