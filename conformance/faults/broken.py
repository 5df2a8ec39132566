"""Stores that are broken on purpose, by name: each of them must turn the count red.

Two more are settings, made in `worker.py`: "impatient" gives up what fails once, "flushes late"
answers before the disk has it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict, replace
from datetime import datetime, timedelta
from itertools import count
from typing import Final, TypeVar

from conformance.faults.workload import Ended
from durable_core.contract import Durable, Pass, Recorded, Turn, Wait
from durable_core.errors import Fenced
from durable_core.parsing import parsed

T = TypeVar("T")

TOKENS: Final = 300
"""So many later tokens a pass tries that has lost its workflow."""


def _forgets_effects(durable: Durable[object]) -> None:
    """The record of an effect is kept, and the effect is not applied."""
    checkpointer = durable.checkpointer

    async def transact(holder: Pass, key: str, effect: object, /) -> object:
        return (await checkpointer.record(holder, key, None)).value

    _replace(checkpointer, transact)


def _two_commits(durable: Durable[object]) -> None:
    """The effect and its record are two commits, and sometimes it fails between them."""
    checkpointer = durable.checkpointer
    applied, numbers = checkpointer.transact, count(1)

    async def transact(holder: Pass, key: str, effect: object, /) -> object:
        number = next(numbers)
        value = await applied(holder, f"{key}, try {holder.token}.{number}", effect)
        if number % 5 == 0:
            raise ConnectionError("broken on purpose, after the first of two commits")
        return (await checkpointer.record(holder, key, value)).value

    _replace(checkpointer, transact)


def _does_not_fence(durable: Durable[object]) -> None:
    """A pass that has lost its workflow goes on writing, as if it were the one that has it now."""
    checkpointer = durable.checkpointer
    recorded, applied = checkpointer.record, checkpointer.transact

    async def record(
        holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        return await _as_anybody(holder, lambda other: recorded(other, key, value, took=took))

    async def transact(holder: Pass, key: str, effect: object, /) -> object:
        return await _as_anybody(holder, lambda other: applied(other, key, effect))

    _replace(checkpointer, record)
    _replace(checkpointer, transact)


async def _as_anybody(holder: Pass, call: Callable[[Pass], Awaitable[T]]) -> T:
    for later in range(TOKENS):
        try:
            return await call(replace(holder, token=holder.token + later))
        except Fenced:
            continue
    return await call(holder)


def _sleeps_for_ever(durable: Durable[object]) -> None:
    """A workflow that waits is never woken by the clock."""
    paused = durable.pause

    async def pause(
        turn: Turn,
        due: datetime | None,
        /,
        *,
        waiting: Sequence[Wait] = (),
        reason: str | None = None,
        trace: str = "",
    ) -> None:
        await paused(turn, None, waiting=waiting, reason=reason, trace=trace)

    _replace(durable, pause)


def _ends_differently(durable: Durable[object]) -> None:
    """The recorded outcome is not the workflow's: it has read each letter twice."""
    finished = durable.finish

    async def finish(turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        ended = parsed("", "outcome:", Ended, value)
        return await finished(turn, {**asdict(ended), "read": ended.read * 2}, seen=seen)

    _replace(durable, finish)


def _replace(store: object, method: Callable[..., Awaitable[object]]) -> None:
    setattr(store, method.__name__, method)


BROKEN: Final[Mapping[str, Callable[[Durable[object]], None]]] = {
    "forgets effects": _forgets_effects,
    "two commits": _two_commits,
    "does not fence": _does_not_fence,
    "sleeps for ever": _sleeps_for_ever,
    "reads twice": _ends_differently,
}
