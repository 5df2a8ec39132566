"""Puts the first records of a history into a new store, as a crash would have left them."""

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing._real_store import NewStore
from durable_core.contract import Written
from durable_core.execution.probing import has_probes

_LONG = timedelta(days=365_000)


async def restore(
    new_store: NewStore,
    workflow: str,
    records: Iterable[tuple[str, object]],
    history: Mapping[str, Written],
    now: datetime | None,
) -> tuple[MemoryDurable, ManualClock]:
    """Returns a store with some records, and its clock, which stands at `now`.

    A record of `history` gets its time and its kind of writer again. The engine needs both: a
    result that a client has supplied does not show that the sleep before it was over.
    """
    if not has_probes():
        history = {}
    first = min((written.at for written in history.values()), default=now)
    clock = ManualClock() if first is None else ManualClock(first)
    store = new_store(clock)
    checkpointer = store.checkpointer
    holder = await checkpointer.claim(workflow, _LONG, _LONG) if history else None
    for key, value in records:
        written = history.get(key)
        _advance(clock, now if written is None else written.at)
        if holder is not None and written is not None and written.token is not None:
            await checkpointer.record(holder, key, value)
        else:
            await checkpointer.supply(workflow, key, value)
    if holder is not None:
        await checkpointer.release(holder)
    _advance(clock, now)
    return store, clock


def _advance(clock: ManualClock, moment: datetime | None) -> None:
    if moment is not None and moment > clock.now():
        clock.advance(moment - clock.now())
