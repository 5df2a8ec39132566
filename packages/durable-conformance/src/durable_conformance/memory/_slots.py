"""The slots under one name, in the memory store."""

import heapq
from collections.abc import Iterator, Sequence
from datetime import datetime

from durable_conformance._reference import Place
from durable_core.contract import KeptSlot

type _Owner = tuple[str, int, str]  # the workflow, the token of its pass, and the step


def _owner_of(place: Place) -> _Owner:
    return place.workflow, place.token, place.step


class Slots:
    """The slots of a limit. Those that end by time are indexed, since a rate may have many."""

    def __init__(self) -> None:
        self._held: Sequence[Place] = ()
        self._timed: dict[_Owner, Place] = {}
        self._ends: list[tuple[datetime, _Owner]] = []  # a heap of the timed slots, by their end

    def __len__(self) -> int:
        return len(self._held) + len(self._timed)

    def __iter__(self) -> Iterator[Place]:
        return iter((*self._held, *self._timed.values()))

    def deciding(self, now: datetime, asker: Place | None = None) -> Sequence[Place]:
        """Returns the few slots that the reference's rules must see. The rest only count as taken.

        They are those that end with a pass, the first that ends by time, and the asker's own.
        """
        self.remove_expired(now)
        owners = [owner for _, owner in self._ends[:1]]
        if asker is not None and _owner_of(asker) not in owners:
            owners.append(_owner_of(asker))
        return (*self._held, *(self._timed[owner] for owner in owners if owner in self._timed))

    def replace(self, before: Sequence[Place], after: Sequence[Place]) -> None:
        """Replaces the slots from `deciding` with what the reference's rules made of them."""
        self._held = [place for place in after if place.until is None]
        for place in set(before).difference(after):
            self._timed.pop(_owner_of(place), None)
        for place in set(after).difference(before):
            if place.until is not None:
                self._timed[_owner_of(place)] = place
                heapq.heappush(self._ends, (place.until, _owner_of(place)))

    def kept(self, now: datetime, workflow: str) -> list[KeptSlot]:
        """Returns the slots that end by time, of one workflow or else of all. [PLC-KEPT]"""
        self.remove_expired(now)
        places = [place for place in self._timed.values() if workflow in ("", place.workflow)]
        return [KeptSlot(place.workflow, place.step, place.token) for place in places]

    def drop(self, slot: KeptSlot) -> None:
        """Ends a slot before its time. [PLC-DROP]"""
        owner = slot.workflow, slot.token, slot.step
        if self._timed.pop(owner, None) is not None:
            self._ends = [end for end in self._ends if end[1] != owner]
            heapq.heapify(self._ends)

    def remove_expired(self, now: datetime) -> None:
        """Removes the slots whose time is over. [PLC-END]"""
        while self._ends and self._ends[0][0] <= now:
            _, owner = heapq.heappop(self._ends)
            self._timed.pop(owner, None)
