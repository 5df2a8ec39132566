"""How a step gets its slots from the store: from a wait list, or else by polling."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import timedelta
from itertools import count
from typing import Protocol
from weakref import WeakKeyDictionary

from durable_core.contract import Places, Slot, Standing, WaitList, Withdrawals
from durable_core.errors import Misconfigured
from durable_core.execution.limits import Call, Claim

MINUTE = timedelta(minutes=1)
_PATIENCE = timedelta(seconds=10)  # for how long a free slot is kept for a waiter that was woken
_LONGEST_FALLBACK = timedelta(days=365)
_FIRST_POLL = 0.02  # seconds; a pass that is running notices no wakeup, so its steps ask again
_LONGEST_POLL = 1.0
_LONGEST_STEP = 10.0  # seconds; for `Pace`, a longer step counts as this long
_LONGEST_WAIT = 60.0  # seconds, however many are waiting
_MOST_SLOTS = 2**31 - 1  # what every store can count
_MOST_PACES = 10_000  # how many are remembered for each store

# numbers the slots of rate limits; global, because unequal `Limit` objects may share one name
_numbers = count(1)


@dataclass(frozen=True, slots=True)
class Needs:
    """The slots that one attempt of a step needs."""

    concurrency: Slot | None
    rate: Slot | None

    @classmethod
    def of(cls, name: str, at_once: int | None, per_minute: int | None, step: str) -> Needs:
        """Returns them for a new attempt, which counts towards the rate once more."""
        concurrency = None if at_once is None else Slot(f"{name}, at once", step, _whole(at_once))
        if per_minute is None:
            return cls(concurrency, None)
        rate = Slot(f"{name}, a minute", str(next(_numbers)), _whole(per_minute), MINUTE)
        return cls(concurrency, rate)

    @property
    def slots(self) -> list[Slot]:
        """Those that there are."""
        return [slot for slot in (self.concurrency, self.rate) if slot is not None]


def _whole(most: float) -> int:
    """Returns a limit, which may be a quotient or infinite, as a number of slots."""
    return int(min(most, _MOST_SLOTS))


class Source(Protocol):
    """Where the steps of one pass get their slots."""

    async def acquire(self, call: Call, needs: Needs) -> timedelta | None:
        """Takes the slots, or returns after how long to ask again."""
        ...

    async def release(self, needs: Needs, took: float | None) -> None:
        """Frees the concurrency slot. `took` is how many seconds the attempt ran, if it did."""

    async def withdraw(self, needs: Needs) -> None:
        """Gives up the workflow's position among those that wait for these slots."""


def source_for(claim: Claim, checkpointer: object) -> Source:
    """Returns the best source that the store of a pass offers."""
    if isinstance(claim.store, WaitList):
        return InOrder(claim, claim.store)
    if isinstance(checkpointer, Places):
        return ByPolling(claim, checkpointer)
    raise Misconfigured(
        f"{type(checkpointer).__name__} has no places (slots) for concurrency and rate limits, so "
        "`limit=` cannot be used with it"
    )


class InOrder:
    """Waits in the store's wait list, which wakes the workflow when its turn has come."""

    def __init__(self, claim: Claim, store: WaitList) -> None:
        self._claim = claim  # whose holder changes with each turn of a cached workflow
        self._store = store

    async def acquire(self, call: Call, needs: Needs) -> timedelta | None:
        standing = await self._store.acquire(self._claim.holder, needs.slots, _PATIENCE)
        if standing is None:
            call.poll = None
            return None
        call.poll = _FIRST_POLL if call.poll is None else min(call.poll * 2, _LONGEST_POLL)
        return standing.ask_in or _fallback(standing, needs)

    async def release(self, needs: Needs, took: float | None) -> None:
        await self._store.vacate(self._claim.holder, needs.slots, _PATIENCE)

    async def withdraw(self, needs: Needs) -> None:
        if isinstance(self._store, Withdrawals):
            await self._store.withdraw(self._claim.holder.workflow, needs.slots[0].name)
        else:  # it stays in the list, which at least moves on
            await self.release(needs, None)


def _fallback(standing: Standing, needs: Needs) -> timedelta:
    """Returns when a waiter asks again by itself, in case those before it never come.

    That is after its turn if each round takes a minute. So the first waiters ask most often, and
    the requests of all grow only with the logarithm of their number.
    """
    rounds = standing.behind // min(slot.most for slot in needs.slots) + 2
    return min(rounds * MINUTE, _LONGEST_FALLBACK)


@dataclass(slots=True)
class Pace:
    """Spaces out the steps that ask again for a slot: twice as often as one becomes free.

    A thousand workflows that all asked every second would keep the store busy.
    """

    apart: float = 0.05
    last: float = 0.0

    def turn(self, now: float, after: float) -> timedelta:
        """Returns after how long the next one may ask, where no slot is free before `after`."""
        earliest = max(self.last + self.apart, now + after)
        latest = now + max(after, _LONGEST_WAIT)
        self.last = min(earliest, latest)
        return timedelta(seconds=self.last - now)


_paces: WeakKeyDictionary[object, dict[str, Pace]] = WeakKeyDictionary()


class ByPolling:
    """Guesses when to ask again, for a store that does not announce a free slot."""

    def __init__(self, claim: Claim, places: Places) -> None:
        self._claim = claim
        self._places = places
        self._paces = _paces.setdefault(places, {})
        if len(self._paces) > _MOST_PACES:  # there may be a limit for each customer
            self._paces.clear()

    async def acquire(self, call: Call, needs: Needs) -> timedelta | None:
        now = self._claim.monotonic()
        if needs.concurrency is not None and await self._enter(needs.concurrency) is not None:
            pace = self._pace_of(needs.concurrency)
            return pace.turn(now, pace.apart)
        if needs.rate is None or (after := await self._enter(needs.rate)) is None:
            return None
        await self.release(needs, None)
        pace = self._pace_of(needs.rate)
        pace.apart = MINUTE.total_seconds() / needs.rate.most
        return pace.turn(now, after.total_seconds())

    async def release(self, needs: Needs, took: float | None) -> None:
        slot = needs.concurrency
        if slot is None:
            return
        if took is not None:
            pace = self._pace_of(slot)
            between_free_slots = min(took, _LONGEST_STEP) / slot.most
            pace.apart = (pace.apart + between_free_slots / 2) / 2  # a moving average of half that
        await self._places.leave(self._claim.holder, slot.name, slot.step)

    async def withdraw(self, needs: Needs) -> None:
        """Does nothing: a workflow that polls has no position."""

    async def _enter(self, slot: Slot) -> timedelta | None:
        holder = self._claim.holder
        return await self._places.enter(
            holder, slot.name, slot.step, most=slot.most, keep=slot.keep
        )

    def _pace_of(self, slot: Slot) -> Pace:
        return self._paces.setdefault(slot.name, Pace())
