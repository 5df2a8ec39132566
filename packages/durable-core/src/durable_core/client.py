"""What an application does with workflows: `start`, `signal`, `send` and `result`."""

import time
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, overload

from durable_core import keys
from durable_core._details import with_saga
from durable_core._engine.records import foreign_feature, signals_for
from durable_core._log import log
from durable_core.codec import as_name, as_sent, coding_of, first_by_value, is_same_value
from durable_core.contract import Durable, Entry, Failed, Finished, Recorded, Start, Starter, offers
from durable_core.errors import Misconfigured, NotAsked
from durable_core.history._details import as_noted
from durable_core.history._formats import (
    CARRIER,
    MESSAGE,
    SIGNAL,
    read_outcome,
    signal_entry,
    signal_id,
)
from durable_core.history.sealing import Sealer
from durable_core.parsing import Parser, check_parser, parsed

__all__ = ["result", "send", "signal", "start"]

_ZERO = timedelta(0)

context_sources: list[Callable[[str], object]] = []
"""Each returns what another package would attach to a start, such as the caller's tenant."""


async def start(store: Durable[Any], workflow: str, value: object = None, /) -> Recorded:
    """Starts a workflow, which reads `value` with `run.input`. It is safe to repeat.

    Returns the stored input. `first` is false if an earlier start has stored another one.
    """
    workflow = as_name(workflow)
    if any(source(workflow) for source in context_sources):
        raise Misconfigured(f"{workflow!r} would lose its context: use the `start` of durable-flow")
    if offers(starter := store, Starter):
        # with a note, a worker that lacks the codec cannot misread the input [RUN-CODEC-NOTE]
        note: object = {} if Sealer.of(store).looks_like_json else None
        (written,) = await starter.start_many([Start(workflow, value, note=note)])
    else:
        written = await store.arrive(workflow, keys.INPUT, value)
    if not (recorded := first_by_value(store, value, written)).first:
        log.warning("%s was started before with another input, and keeps it", workflow)
    return recorded


async def signal(store: Durable[Any], workflow: str, key: str, value: object, /) -> Recorded:
    """Answers `run.awaiting(key, ...)`, now or whenever the workflow asks. It is safe to repeat.

    Returns the value that came first. `first` is false if that is another value.

    Raises:
        NotAsked: The workflow is unknown, has finished or has failed. Nothing was changed.
        Misconfigured: The workflow has restarted, was cancelled, or waits under this key again.
    """
    keys.check_open_key(workflow, key)
    refuse_counted_limits(store)
    value = as_sent(store, value)
    records = await store.checkpointer.load(workflow)
    # After a timeout, flow may wait under the same key again, with a name of its own.
    waits_again = any(f"{key} (durable:wait " in name for name in records)
    is_for_flow = keys.LIFE in records or keys.CANCEL in records or waits_again
    if is_for_flow and keys.OUTCOME not in records:
        raise Misconfigured(f"only flow's `signal` can send {key!r} to {workflow!r}")
    if key in records:
        return first_by_value(store, value, Recorded(records[key], False))
    stored = store.checkpointer.roundtrip(value)
    earlier = list(signals_for(key, records))
    place = next((n for n, one in enumerate(earlier) if is_same_value(one, stored)), len(earlier))
    try:  # repeats and rivals get the same id, so the store keeps one of them
        once = signal_id(key, None, place)
        entry = await store.deliver(
            workflow, signal_entry(key, value, False), once=once, asked=True
        )
    except NotAsked as refused:
        raise NotAsked(workflow, key, refused.state) from None
    first, *_ = *earlier, *signals_for(key, {entry.key: entry.value})
    deadline = records.get(keys.UNTIL + key)
    if deadline and datetime.fromisoformat(str(deadline)) <= await store.scheduler.now():
        with suppress(NotAsked):  # a worker may be recording the default: one write decides
            first = (await store.arrive(workflow, key, first, asked=True)).value
    return first_by_value(store, value, Recorded(first, False))


async def send(
    store: Durable[Any], workflow: str, message: object, /, *, once: str | None = None
) -> Entry[object]:
    """Adds a message to the inbox that `run.receive` reads. With `once`, a repeat adds nothing.

    Raises:
        NotAsked: The workflow is unknown, has finished or has failed. Nothing was changed.
    """
    refuse_counted_limits(store)
    if isinstance(message, dict) and not message.keys().isdisjoint((SIGNAL, CARRIER, MESSAGE)):
        raise ValueError("the message has a key that the library reserves for its own entries")
    return await store.deliver(workflow, as_sent(store, message), once=once, asked=True)


@overload
async def result(
    store: Durable[Any], workflow: str, /, *, wait: timedelta = _ZERO
) -> Finished[object] | Failed | None: ...
@overload
async def result[T](
    store: Durable[Any], workflow: str, parse: Parser[T], /, *, wait: timedelta = _ZERO
) -> Finished[T] | Failed | None: ...
async def result(
    store: Durable[Any], workflow: str, parse: Any = object, /, *, wait: timedelta = _ZERO
) -> Finished[object] | Failed | None:
    """Returns how a workflow has ended, or `None` if it has not after `wait`.

    Raises:
        NotParsed: `parse` refuses the result.
    """
    check_parser(parse)
    until = time.monotonic() + keys.check_wait(wait).total_seconds()
    while (ended := await store.result(workflow)) is None:
        if (left := until - time.monotonic()) <= 0:
            return None
        await store.watch(workflow, timedelta(seconds=left))
    if isinstance(ended, Finished) and isinstance(ended := read_outcome(ended.value), Finished):
        return Finished(parsed(workflow, keys.OUTCOME, parse, ended.value))
    failed, records = Sealer.of(store).reveal(ended), await store.checkpointer.load(workflow)
    if not failed.cancelled:
        failed = as_noted(records, failed)
    if any(key.startswith(keys.LIFE) and foreign_feature(key, records[key]) for key in records):
        return with_saga(failed, Misconfigured("only the `result` of durable-flow reads sagas"))
    return failed


def refuse_counted_limits(store: object) -> None:
    """Raises for the size limits that only flow counts towards."""
    if (coding := coding_of(store)) and (coding.limits.records or coding.limits.messages):
        raise Misconfigured("the limits for `records` and `messages` need durable-flow")
