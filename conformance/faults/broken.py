"""Stores that are broken on purpose, by name: each of them must turn the count red.

Two more are settings, made in `worker.py`: "impatient" gives up what fails once, "flushes late"
answers before the disk has it. "writes late" is no defect, and must leave the count green.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from datetime import datetime, timedelta
from itertools import count
from typing import Final, cast

from conformance.faults.workload import Ended, Transfer, transfer_of
from durable_core import keys
from durable_core.contract import Durable, Pass, Recorded, Start, Starter, Turn, Wait
from durable_core.errors import Fenced
from durable_core.parsing import parsed

TOKENS: Final = 300
"""So many later tokens a pass tries that has lost its workflow."""

LATE: Final = "late"
"""The key of a late write, and the id under which the workers note that they have made one."""

UNGUARDED: Final = "forgets senders"
"""The defect that only the audit of `crossings` finds."""

_IMPORTER: Final = os.getpid()  # in a fork, its parent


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


def _writes_late(durable: Durable[object]) -> None:
    """A pass of a life that will be deleted makes one more write when the next life has begun.

    A frozen worker does that only if it is stopped just before a write, which most runs never
    see. The next life waits for that write, so the run cannot end without it.
    """
    checkpointer = durable.checkpointer
    applied, writing = checkpointer.transact, set[asyncio.Task[None]]()

    async def write_late(holder: Pass, transfer: Transfer, effect: object) -> None:
        def has_next_life(records: Mapping[str, object]) -> bool:
            return "hold" in records and transfer_of(records[keys.INPUT]).life > transfer.life

        await _until(durable, holder.workflow, has_next_life)
        try:
            await applied(holder, LATE, effect)
        except Fenced:
            print("LateWriteFenced", flush=True)
        await checkpointer.supply(LATE, holder.workflow, None)

    async def transact(holder: Pass, key: str, effect: object, /) -> object:
        records = await checkpointer.load(holder.workflow)
        if key != "hold" or keys.INPUT not in records:
            return await applied(holder, key, effect)
        transfer = transfer_of(records[keys.INPUT])
        if not transfer.last:
            writing.add(asyncio.create_task(write_late(holder, transfer, effect)))
        value = await applied(holder, key, effect)
        if transfer.life > 1:
            await _until(durable, LATE, lambda noted: holder.workflow in noted)
        return value

    _replace(checkpointer, transact)


async def _until(
    durable: Durable[object], workflow: str, holds: Callable[[Mapping[str, object]], bool]
) -> None:
    while not holds(await durable.checkpointer.load(workflow)):  # noqa: ASYNC110 - other processes
        await asyncio.sleep(0.05)


def _does_not_fence(durable: Durable[object]) -> None:
    """A pass that has lost its workflow goes on writing, as if it were the one that has it now."""
    checkpointer = durable.checkpointer
    recorded, applied = checkpointer.record, checkpointer.transact

    async def as_anybody[T](holder: Pass, call: Callable[[Pass], Awaitable[T]]) -> T:
        with suppress(Fenced):
            return await call(holder)
        history = await checkpointer.history(holder.workflow)
        newest = max([holder.token, *(written.token or 0 for written in history.values())])
        for token in range(newest, newest + TOKENS):
            with suppress(Fenced):
                return await call(replace(holder, token=token))
        return await call(holder)

    async def record(
        holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        return await as_anybody(holder, lambda other: recorded(other, key, value, took=took))

    async def transact(holder: Pass, key: str, effect: object, /) -> object:
        return await as_anybody(holder, lambda other: applied(other, key, effect))

    _replace(checkpointer, record)
    _replace(checkpointer, transact)
    _writes_late(durable)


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


def _forgets_orphans(durable: Durable[object]) -> None:
    """In a forked process whose parent has gone, a start returns, and nobody will find it."""
    start_many = cast("Starter", durable).start_many  # as each of the places has it

    async def misplacing(starts: Sequence[Start], /) -> Sequence[Recorded]:
        if _IMPORTER not in (os.getpid(), os.getppid()):
            starts = [replace(start, workflow=f"deleted/{start.workflow}") for start in starts]
        return await start_many(starts)

    setattr(durable, "start_many", misplacing)  # noqa: B010 - not in `Durable`


def _forgets_footing(durable: Durable[object]) -> None:
    """It does not note what a pass has seen, so the pass writes on after a loss."""
    footings = getattr(durable.checkpointer, "footings")  # noqa: B009 - of a `Footed`

    def begin(holder: Pass) -> None:
        pass

    _replace(footings, begin)


def _forgets_senders(durable: Durable[object]) -> None:
    """A pass's write to another workflow is neither checked nor marked, as if a client made it."""
    footings = getattr(durable.checkpointer, "footings")  # noqa: B009 - of a `Footed`

    def current() -> None:
        pass

    _replace(footings.senders, current)


def _replace(store: object, method: Callable[..., object]) -> None:
    setattr(store, method.__name__, method)


BROKEN: Final[Mapping[str, Callable[[Durable[object]], None]]] = {
    "forgets effects": _forgets_effects,
    "two commits": _two_commits,
    "writes late": _writes_late,
    "does not fence": _does_not_fence,
    "sleeps for ever": _sleeps_for_ever,
    "reads twice": _ends_differently,
    "forgets orphans": _forgets_orphans,
    "forgets footing": _forgets_footing,
    UNGUARDED: _forgets_senders,
}
