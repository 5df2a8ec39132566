"""Takes due wakeups, and acknowledges their deliveries."""

from __future__ import annotations

import asyncio
import json
import math
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Generic, TypeVar

from durable_core.contract import Wait
from durable_core.keys import storable
from durable_postgres import sql
from durable_postgres._coding import span
from durable_postgres._connection import UNREACHABLE, Connections
from durable_postgres._notifications import READY, Notifier, Probe, Topic
from durable_postgres._tasks import start_now

T = TypeVar("T")

# seconds before another poll for a wakeup that is due but locked
_LEAST_PAUSE, _LONGEST_BUSY = 0.002, 0.25
_LONGEST_PEEK = 0.03  # and the longest such pause of a caller who does not wait
# seconds for which a take that left nothing behind spares the next one its first poll
_FRESH = 0.005
_ANSWERING = 2.0  # seconds that a take may still need once its caller is cancelled


@dataclass(frozen=True, slots=True)
class Look(Generic[T]):
    """The result of a poll: what was taken, or in how many seconds to poll again.

    `more` says that it did not see everything. `is_all` says that nothing else could be taken.
    """

    taken: T | None = None
    due: float | None = None
    more: bool = False
    is_all: bool = False


@dataclass(frozen=True, slots=True)
class _Lull:
    """A take `at` an instant left nothing, `until` another or a notification after `mark`."""

    mark: int
    at: float
    until: float


class Wakeups:
    """Takes wakeups that are due, and acknowledges them."""

    def __init__(self, connections: Connections, notifier: Notifier) -> None:
        self._connections, self._notifier = connections, notifier
        self._lull: _Lull | None = None

    def __repr__(self) -> str:
        return f"Wakeups({self._connections!r})"

    async def take(
        self,
        look: Callable[[], Coroutine[object, object, Look[T]]],
        take_back: Callable[[T], Awaitable[None]] | None,
        wait: timedelta,
        topic: str = READY,
        probe: Probe | None = None,
    ) -> T | None:
        """Polls, and polls again after a notification or when something is due.

        If the caller is cancelled, its take is requeued.
        """
        self._connections.home.check()
        deadline, busy = time.monotonic() + wait.total_seconds(), _LEAST_PAUSE
        with self._notifier.topic(topic) as watched:
            await self._sit_out_lull(watched, deadline)
            while True:
                mark = watched.notifications
                seen = await _shielded(look(), take_back)
                left = deadline - time.monotonic()
                if seen.is_all:
                    now = time.monotonic()
                    self._lull = _Lull(mark, now, math.inf if seen.due is None else now + seen.due)
                if seen.taken is not None:
                    return seen.taken
                if seen.more:
                    continue
                # something is due, but another transaction has locked it
                if seen.due is not None and seen.due <= 0:
                    if left <= 0 and busy > _LONGEST_PEEK:
                        return None
                    await asyncio.sleep(busy)
                    busy = min(busy * 2, _LONGEST_BUSY)
                elif left <= 0:
                    return None
                else:
                    await self._notifier.wait(
                        watched, mark, left if seen.due is None else min(left, seen.due), probe
                    )
                    busy = _LEAST_PAUSE

    async def _sit_out_lull(self, watched: Topic, deadline: float) -> None:
        """Waits before the first poll, if the previous take showed that it would find nothing."""
        lull, self._lull = self._lull, None
        now = time.monotonic()
        if lull is not None and now - lull.at < _FRESH and self._notifier.is_listening:
            await self._notifier.wait(watched, lull.mark, min(deadline, lull.until) - now)

    async def answer(
        self,
        workflow: str,
        token: int | None,
        queue: str | None = None,
        receipt: int | None = None,
        *,
        due: datetime | None = None,
        delay: timedelta | None = None,
        attempt: int = 1,
        lapses: int = 0,
        given_up: str | None = None,
        waiting: Sequence[Wait] | None = None,
        reason: str | None = None,
        trace: str = "",
    ) -> None:
        """Acknowledges a delivery, releases a claim, or both in one commit.

        It also stores `waiting` and `reason`, if given.
        """
        said = None if waiting is None else waits_as_json(waiting)
        given_up, reason = (None if text is None else storable(text) for text in (given_up, reason))
        after = None if delay is None else span(delay)
        params = (
            workflow,
            token,
            queue,
            receipt,
            due,
            after,
            attempt,
            lapses,
            given_up,
            said,
            reason,
            storable(trace),
        )
        ((again,),) = await self._connections.call(sql.END, params)
        if again:
            self._notifier.ready()
        if given_up is not None:
            self._notifier.ended(workflow)


def waits_as_json(waiting: Sequence[Wait]) -> str:
    """Returns what a workflow waits for, as the database keeps it."""
    return json.dumps(
        [(wait.kind, wait.key, wait.due and wait.due.isoformat(), wait.type) for wait in waiting]
    )


async def _shielded(
    look: Coroutine[object, object, Look[T]], take_back: Callable[[T], Awaitable[None]] | None
) -> Look[T]:
    """Polls in its own task, so that no cancellation comes between the commit and its reply."""
    task = start_now(look)
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        if not (await asyncio.wait((task,), timeout=_ANSWERING))[0]:
            task.cancel()
        elif not task.cancelled() and task.exception() is None:
            taken = task.result().taken
            if taken is not None and take_back is not None:
                try:
                    await take_back(taken)
                except UNREACHABLE:
                    pass  # then its lease expires
        raise


def seconds_until(due: object, moment: object) -> float | None:
    """Returns the seconds between two instants, or `None` where there is no first one."""
    if isinstance(due, datetime) and isinstance(moment, datetime):
        return (due - moment).total_seconds()
    return None
