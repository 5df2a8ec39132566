"""`PlacedOrder`: the events of `life:order:`, each with a position among the records."""

from collections import defaultdict
from typing import NamedTuple

from durable_core._translation.earlier import Earlier
from durable_core.history._order import Entry, StoredOrder, order_key


class PlacedEntry(NamedTuple):
    """An event of the order, and its position."""

    position: float
    entry: Entry


class PlacedOrder:
    """The order of parallel calls.

    A call that overlaps with no other has no event, and stands where its record does. The earlier
    engine wrote an event before anything that depends on it. So an event stands just before the
    record that has it, and one that was inserted later stands before its successor.

    Attributes:
        ends: How each call has returned or was cancelled, oldest first.
        outside: The timers that have fired, and the events that 0.2 recorded in place of those.
        known: The calls that were open beside others.
        last: The position of the last event.
        step: The least distance between two events, or between an event and a record.

    Raises:
        NotParsed: A record of the order is damaged.
    """

    def __init__(self, earlier: Earlier) -> None:
        self.stored = StoredOrder(earlier.workflow, earlier)
        self.known: set[str] = self.stored.known
        self.step: float = 1 / (len(self.stored.entries) + 1)
        self.ends: defaultdict[str, list[PlacedEntry]] = defaultdict(list)
        self.outside: list[PlacedEntry] = []
        self.last: float = -1
        for placed in self._place(earlier):
            kind, key = placed.entry.event
            (self.ends[key] if kind in ("returned", "cancelled") else self.outside).append(placed)
            self.last = placed.position

    def _place(self, earlier: Earlier) -> list[PlacedEntry]:
        placed: list[PlacedEntry] = []
        record = earlier.boundary
        for distance, entry in enumerate(reversed(self.stored.entries), 1):
            record = min(record, earlier.positions[order_key(entry.marker)])
            placed.append(PlacedEntry(record - distance * self.step, entry))
        return placed[::-1]

    def was_open(self, key: str) -> bool:
        """Returns whether a call was open in its own place, so that no deploy has just added it."""
        return key in self.known and key not in self.stored.added
