"""Waits for a workflow's outcome with `result`, and for the stream with `told`.

[RUN-TOLD] Every entry after the number `after` is delivered once, in order, no matter why the
    reader asks again. The reading ends when the workflow has an outcome or has failed, and
    everything was read. The reader waits for a workflow that is yet to be started. A deletion
    ends the reading within seconds if the reader has seen the workflow, or continues after a
    number.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Iterable
from datetime import timedelta
from typing import overload
from weakref import WeakSet

from durable_core import keys
from durable_core.codec import as_name
from durable_core.contract import (
    Catalog,
    Durable,
    ExistenceCheck,
    Failed,
    Finished,
    Published,
    Watchable,
    Watcher,
    offers,
)
from durable_core.engines.failures import log
from durable_core.engines.stores import clock_for_waits, load_at_least
from durable_core.history.sealing import Sealer
from durable_core.parsing import Parser, check_parser, parsed
from durable_flow.runtime._operations.cautions import CHECK_LOST, is_lost_attempt
from durable_flow.runtime._operations.details import with_noted_details, with_noted_saga
from durable_flow.runtime._operations.store_calls import streams_of
from durable_flow.runtime.client._manage import find_failed_elsewhere, is_bound_to_queue, status
from durable_flow.runtime.history import read_outcome
from durable_flow.runtime.history._calls import calls_in, has_waiting_key, kept_end, waiting_calls
from durable_flow.runtime.history._format1 import has_former_outcome
from durable_flow.runtime.history._records import LAST_END

_ZERO = timedelta(0)
_MINUTE = timedelta(minutes=1)
_RECHECK = 2.0  # seconds between two checks for changes of which a store does not notify
# Seconds between two checks for the end of a run that another run follows, of which a store does
# not notify either.
_RECHECK_RUN = 0.5
# Each time this many more streams are being read, their checks become `_RECHECK` seconds further
# apart.
_FEW_READERS = 50
_SLOWEST = 30  # that interval grows to at most so many times `_RECHECK`
_readers: WeakSet[object] = WeakSet()  # one task for each open `told` in this process


@overload
async def result[E](
    durable: Durable[E], workflow: str, /, *, wait: timedelta = _ZERO
) -> Finished[object] | Failed | None: ...


@overload
async def result[E, T](
    durable: Durable[E], workflow: str, parse: Parser[T], /, *, wait: timedelta = _ZERO
) -> Finished[T] | Failed | None: ...


async def result[E](
    durable: Durable[E],
    workflow: str,
    parse: Parser[object] = object,
    /,
    *,
    wait: timedelta = _ZERO,
) -> Finished[object] | Failed | None:
    """Returns how a workflow ended, and optionally waits for the end.

    If the workflow has already failed when the wait begins, the log says how to retry the workflow.
    For a job with a `waiting_key`, `result` waits for the calls so far, and not for later calls.

    Args:
        durable: The store.
        workflow: The id of the workflow.
        parse: The type of the result, or a parser function. By default the result is returned in
            the stored form.
        wait: How long to wait for the workflow to end. It does not cut off a read, so a slow or
            unavailable store makes the call take longer. `asyncio.timeout` bounds the whole call.

    Returns:
        `Finished` with the result, `Failed` if the workflow failed permanently or was cancelled, or
        `None` if the workflow has not ended or is unknown. `status` has the details.

    Raises:
        NotParsed: `parse` refuses the result.

    Example:
        ```python
        match await result(store, "order/42", Receipt, wait=timedelta(seconds=10)):
            case Finished(receipt):
                print(receipt)
            case Failed(reason):
                print("failed:", reason)
        ```
    """
    workflow = as_name(workflow)
    keys.check_workflow(workflow)
    check_parser(parse)
    keys.check_wait(wait)
    call = None
    if has_waiting_key(workflow):
        call = max(calls_in(await durable.checkpointer.load(workflow)), default="")
    return await _watch_result(durable, workflow, parse, wait, call)


def unparsed(value: object) -> object:
    """A parser that tells `result` to keep a value's metadata, and not to read saga records."""
    return value


async def _watch_result[E](
    durable: Durable[E], workflow: str, parse: Parser[object], wait: timedelta, call: str | None
) -> Finished[object] | Failed | None:
    """Waits for the end of a workflow.

    For a job with a `waiting_key`, `call` is the key of a message, and it waits for the run that
    handles that message.
    """
    store = durable  # a second name, so that `offers` does not narrow `durable`
    if wait and offers(store, Watchable):
        with store.watching(workflow) as watcher:
            return await _wait_for_result(durable, watcher, workflow, parse, wait, call)
    return await _wait_for_result(durable, durable, workflow, parse, wait, call)


async def _wait_for_result[E](
    durable: Durable[E],
    watcher: Watcher,
    workflow: str,
    parse: Parser[object],
    wait: timedelta,
    call: str | None,
) -> Finished[object] | Failed | None:
    monotonic = clock_for_waits(durable)
    until = monotonic() + keys.check_wait(wait).total_seconds()
    is_bound = is_bound_to_queue(durable)
    has_waited = False
    while True:
        ended = await watcher.result(workflow)
        if ended is None and is_bound:
            ended = await _failure_elsewhere(durable, workflow)
        is_stale = False
        if call is not None and isinstance(ended, Failed):
            is_stale = call in waiting_calls(await durable.checkpointer.load(workflow))
            # Read the result again: the failure above may belong to a run from before this call's.
            ended = None if is_stale else await watcher.result(workflow)
        if isinstance(ended, Failed) and wait and not has_waited:
            log.warning(
                "%s%s has failed, and does not run again until revive(store, %r)",
                CHECK_LOST if is_lost_attempt(ended.reason) else "",
                workflow,
                workflow,
            )
        if isinstance(ended, Finished):
            ended = await _interpret_outcome(durable, workflow, ended)
        if call is not None and ended is None and has_waited:
            ended = await end_of_call(durable, workflow, call)
        if isinstance(ended, Finished) and parse is not unparsed:
            return Finished(parsed(workflow, keys.OUTCOME, parse, ended.value))
        left = until - monotonic()
        if ended is not None or left <= 0:
            ended = await with_noted_details(durable, workflow, Sealer.of(durable).reveal(ended))
            if isinstance(ended, Failed) and parse is not unparsed:
                return await with_noted_saga(durable, workflow, ended)
            return ended
        has_waited = True
        if is_bound:
            left = min(left, _RECHECK)
        if call is not None:
            left = min(left, _RECHECK_RUN)
        if is_stale:  # `watch` may return immediately for a failed workflow
            await sleep(left)
        else:
            await watcher.watch(workflow, timedelta(seconds=left))


async def end_of_call[E](
    durable: Durable[E], workflow: str, call: str
) -> Finished[object] | Failed | None:
    """Returns how the run for a call ended, while a job with a `waiting_key` runs again.

    Such a job keeps its last run's end in its records. Returns `None` if that run was not the
    call's.

    Clauses: [RUN-JOB-WAITING-KEY-RESULT]
    """
    records = await load_at_least(durable.checkpointer, workflow, (), mentioning=[LAST_END])
    return kept_end(records, call)


async def _failure_elsewhere[E](durable: Durable[E], workflow: str) -> Failed | None:
    """Returns a failure in another queue that the store's `result` lacks. [RUN-ANY-QUEUE]"""
    failed = await find_failed_elsewhere(durable, workflow)
    return None if failed is None else Failed(failed.reason or "")


async def _interpret_outcome[E](
    durable: Durable[E], workflow: str, stored: Finished[object]
) -> Finished[object] | Failed:
    """Returns the meaning of a stored outcome.

    In data format 1 a workflow could return the value that marks a cancellation.
    """
    ended = read_outcome(stored.value)
    if isinstance(ended, Failed):
        marks = (keys.FORMAT, keys.OUTCOME, keys.CANCEL)
        if has_former_outcome(await load_at_least(durable.checkpointer, workflow, marks)):
            return stored
    return ended


async def told[E](
    durable: Durable[E], workflow: str, /, *, after: int = 0
) -> AsyncGenerator[Published[object]]:
    """Yields the entries that a workflow publishes with `tell`, until it ends or is deleted.

    If the workflow has not been started yet, the call waits for it. A deletion is noticed within
    two seconds. With many readers in one process noticing takes longer, up to a minute.

    Args:
        durable: The store.
        workflow: The id of the workflow.
        after: The number of the last entry that you have. Reading resumes with the next entry.

    Yields:
        Each entry once and in order, as a `Published` with the `value`, its `number` in the stream,
        the time `at` and the `step`.

    Raises:
        Misconfigured: The store does not support streams.

    Example:
        ```python
        async for entry in told(store, "chat/1"):
            print(entry.number, entry.value)
        ```
    """
    workflow = as_name(workflow)
    store = streams_of(durable.checkpointer)
    was_seen = after > 0 or await _exists(durable, workflow)
    ending = asyncio.ensure_future(
        _watch_result(durable, workflow, unparsed, keys.MAX_DURATION, None)
    )
    _readers.add(ending)
    ending.add_done_callback(_readers.discard)
    try:
        while True:
            has_ended = ending.done()
            wait = _ZERO if has_ended else _MINUTE
            reading = asyncio.ensure_future(store.published(workflow, after=after, wait=wait))
            try:
                awaited = (reading,) if has_ended else (reading, ending)
                while not await _wait_for_any(awaited):
                    exists = await _exists(durable, workflow)  # no store notifies of a deletion
                    if was_seen and not exists:
                        return
                    was_seen = exists
                entries = reading.result() if reading.done() else ()
            finally:
                reading.cancel()
            for entry in entries:
                yield entry
                after = entry.number
                was_seen = True
            if has_ended and not entries:
                ending.result()  # raises the task's error, if any
                return
    finally:
        ending.cancel()


async def _wait_for_any(tasks: Iterable[asyncio.Task[object]]) -> bool:
    """Returns whether one of the tasks has ended before the next periodic check is due."""
    # Many readers check less often, so that together they cost no more than a few.
    interval = _RECHECK * min(len(_readers) // _FEW_READERS + 1, _SLOWEST)
    # All readers check at the same moments, so that a store can answer them together.
    left = interval - asyncio.get_running_loop().time() % interval
    done, _ = await asyncio.wait(tasks, timeout=left, return_when=asyncio.FIRST_COMPLETED)
    return bool(done)


async def _exists[E](durable: Durable[E], workflow: str) -> bool:
    if offers(durable, ExistenceCheck):
        return await durable.is_listed(workflow)
    if offers(durable, Catalog):
        return await status(durable, workflow) is not None
    return bool(await durable.checkpointer.load(workflow))
