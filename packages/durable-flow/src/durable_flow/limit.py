"""Concurrency and rate limits for steps, over all processes. [RUN-STEP-LIMIT]"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from itertools import count
from weakref import WeakKeyDictionary

from durable_core.contract import Places, Recorded, Wait
from durable_core.errors import Misconfigured
from durable_core.keys import check_limit, check_name
from durable_core.limiting import Call, Claim, until_done

__all__ = ["Limit"]

_MINUTE = timedelta(minutes=1)
_LONGEST_EFFECT = 10.0  # seconds; for `Pace`, a longer effect counts as this long
_LONGEST_WAIT = 60.0  # seconds, however many are in line
_MOST_PACES = 10_000  # how many are remembered for each store


@dataclass(frozen=True, slots=True)
class Limit:
    """A concurrency limit and a rate limit for steps, over all processes that use the store.

    All steps with a limit of the same name share it.

    [RUN-STEP-LIMIT] With `limit`, the effect runs only while the step has a place under it, which
        it gives back when the result is recorded. Without a place the pass sleeps, unless another
        branch is at work, and asks again about when one should be free. Each attempt counts towards
        `per_minute`. A worker that dies gives its places back with its claim.

    Args:
        name: Identifies the limit in the store; at most 900 bytes.
        at_once: How many of its steps may run at the same time.
        per_minute: How many attempts of its steps may begin within a minute.

    Raises:
        ValueError: Neither number is given, one is less than 1, or the name is invalid.

    Example:
        payments = Limit("payments", at_once=5, per_minute=100)
        await run.step("charge", charge, order, limit=payments)
    """

    name: str
    at_once: int | None = None
    per_minute: int | None = None

    def __post_init__(self) -> None:
        check_name(self.name, "the name of a limit", 900)
        if self.at_once is None and self.per_minute is None:
            raise ValueError(
                f"Limit({self.name!r}) limits nothing: give it at_once, per_minute or both"
            )
        for what in "at_once", "per_minute":
            if (most := getattr(self, what)) is not None:
                check_limit(most, what)

    def entrance(self, claim: Claim, checkpointer: object, /) -> Entrance:
        """Returns where the steps of one pass get their places. The engine calls this."""
        return Entrance(self, claim, checkpointer)


@dataclass(slots=True)
class Pace:
    """Spaces out the steps that ask again for a place: twice as often as one becomes free.

    The store does not announce a free place. A thousand workflows that all asked every second would
    keep it busy.
    """

    apart: float = 0.05
    last: float = 0.0

    def turn(self, now: float, after: float) -> timedelta:
        """Returns after how long the next one may ask, where no place is free before `after`."""
        earliest = max(self.last + self.apart, now + after)
        latest = now + max(after, _LONGEST_WAIT)
        self.last = min(earliest, latest)
        return timedelta(seconds=self.last - now)


class Entrance:
    """Where the calls of one pass wait for a place under a limit.

    Only the first one asks the store, and the others follow it.
    """

    def __init__(self, limit: Limit, claim: Claim, checkpointer: object) -> None:
        if not isinstance(checkpointer, Places):
            raise Misconfigured(
                f"{type(checkpointer).__name__} has no places for limits, so `limit=` cannot be "
                "used with it"
            )
        self._limit = limit
        self._claim = claim
        self._store = checkpointer
        self._concurrency_name = f"{limit.name}, at once"
        self._rate_name = f"{limit.name}, a minute"
        paces = _paces.setdefault(checkpointer, {})
        if len(paces) > _MOST_PACES:  # there may be a limit for each customer
            paces.clear()
        self._concurrency_pace = paces.setdefault(self._concurrency_name, Pace())
        self._rate_pace = paces.setdefault(self._rate_name, Pace())
        self._first: Call | None = None
        self._others: deque[Call] = deque()

    async def _enter(self, call: Call) -> Wait | None:
        """Takes the places that the call needs.

        Returns what it has to wait for instead, and then it has none.
        """
        if self._first is not None and self._first is not call and self._first.answer is not None:
            self._others.append(call)
            return self._wait(call, _MINUTE)  # a fallback: normally `_wake_next` wakes it sooner
        asking = asyncio.create_task(self._claim.insist(call.key, partial(self._acquire, call)))
        try:
            # A store may go on with what was cancelled, and give the place after `leave`.
            await until_done(asking, call.interrupted)
            after = asking.result()
        except BaseException:
            # the call was cancelled, or the store did not answer: it may have a place all the same
            self.stop_waiting(call)
            await self._leave(call)
            raise
        if after is not None:
            self._first = call
            return self._wait(call, after)
        self._first = None
        self._wake_next()
        return None

    def stop_waiting(self, call: Call) -> None:
        """Lets the next call in line ask the store, if the first was cancelled or has failed."""
        if self._first is call:
            self._first = None
            self._wake_next()

    def _wait(self, call: Call, after: timedelta) -> Wait:
        return Wait("time", call.key, self._claim.now() + after)

    async def _acquire(self, call: Call) -> timedelta | None:
        """Takes the places, or returns after how long to ask again."""
        limit = self._limit
        places = self._store
        holder = self._claim.holder
        now = self._claim.monotonic()
        if limit.at_once is not None:
            refused = await places.enter(
                holder, self._concurrency_name, call.key, most=limit.at_once
            )
            if refused is not None:
                return self._concurrency_pace.turn(now, self._concurrency_pace.apart)
        if limit.per_minute is None:
            return None
        # a step that is tried again on the same pass needs another place
        number = str(next(_numbers))
        after = await places.enter(
            holder, self._rate_name, number, most=limit.per_minute, keep=_MINUTE
        )
        if after is None:
            return None
        if limit.at_once is not None:
            await places.leave(holder, self._concurrency_name, call.key)
        self._rate_pace.apart = _MINUTE.total_seconds() / limit.per_minute
        return self._rate_pace.turn(now, after.total_seconds())

    async def run(
        self, call: Call, attempt: Callable[[], Awaitable[Recorded]], /
    ) -> Recorded | Wait:
        """Makes the attempt, and gives the place back once its result is recorded.

        Without a place it returns the wait.
        """
        if (wait := await self._enter(call)) is not None:
            return wait
        began = self._claim.monotonic()
        try:
            return await attempt()
        finally:
            if self._limit.at_once is not None:
                took = min(self._claim.monotonic() - began, _LONGEST_EFFECT)
                between_free_places = took / self._limit.at_once
                # a moving average of half that time
                self._concurrency_pace.apart = (
                    self._concurrency_pace.apart + between_free_places / 2
                ) / 2
            await self._leave(call)

    async def _leave(self, call: Call) -> None:
        if self._limit.at_once is None:
            return
        try:
            await self._store.leave(self._claim.holder, self._concurrency_name, call.key)
        except Exception:  # the step has its record, and the place ends with the pass
            return
        if self._first is not None:
            self._first.go_on()
        else:
            self._wake_next()

    def _wake_next(self) -> None:
        while self._others:
            if (call := self._others.popleft()).answer is not None:
                return call.go_on()


_paces: WeakKeyDictionary[object, dict[str, Pace]] = WeakKeyDictionary()
# numbers the places; global, because unequal `Limit` objects may share one name
_numbers = count(1)
