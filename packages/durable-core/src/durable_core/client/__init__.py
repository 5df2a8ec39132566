"""The client API: start, inspect, signal and manage workflows.

[RUN-START] It is `arrive` under the key `input`, for which `run.input` waits; `first` is false when
    the id was started with another one.
[RUN-CANCEL] From then on no step function and no wait begins, and running calls finish. When no
    branch can proceed, one call raises `Cancelled`. It is the same call on every pass, even if its
    answer has come since. What that branch does next runs as usual. If the function lets the
    exception propagate, the workflow ends as cancelled, and `result` reports that. If it returns,
    the workflow has finished. A running pass checks for a cancellation at its next call, if it has
    not checked for a twentieth of its lease duration. An `at_most_once` step whose outcome is
    unknown raises `OutcomeUnknown` instead.
[RUN-CANCEL-FAILED] A failed workflow is retried so that it receives the cancellation, and so are
    its failed children. A workflow function that fails because a call has failed, or returned a
    value that it cannot parse, receives the cancellation at that call. One that fails in another
    way before it receives the cancellation ends as cancelled without cleanup, which is logged, and
    its children are cancelled. If the function does not read all recorded results, it first gets
    five attempts, because another version of the code may be able to. Only a cleanup that fails
    leaves a failed workflow.
[RUN-ANY-QUEUE] `result`, `told` and `revive` agree with `status`, whatever queue the caller's store
    has. With a store that cannot revive in another queue, `revive` raises an error that names the
    queue.
[RUN-DELETE] A workflow that waits for the result of this one, because it started it, receives
    `StepFailed`, with the kind "Deleted". `store.delete` alone does not notify it.
[RUN-TOLD] Every entry after that number is delivered once, in order, no matter why the reader asks
    again. It ends when the workflow has an outcome or has failed, and everything was read. A
    workflow that is yet to be started is waited for. If it is deleted after the reader has seen it,
    or the reader continues after a number, the reading ends within seconds.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, suppress
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Protocol, Unpack, cast, overload
from weakref import WeakSet

from durable_core import keys
from durable_core._log import log
from durable_core._operations.family import PARENT_DELETED, cancel_children_of
from durable_core._operations.size_limits import with_limits
from durable_core._operations.store_calls import revive_failed, send_to_engine, streams_of
from durable_core._values.subclasses import as_name
from durable_core.backend import urls
from durable_core.backend._excerpts import load_at_least
from durable_core.backend.deprecation import accepts_former_name, current_store, former_names
from durable_core.backend.drivers import check_not_joined
from durable_core.backend.sizes import SizeLimits
from durable_core.client._answers import check_answer
from durable_core.client._message import delete_replies, deliver
from durable_core.client._signal import keep_signal, waits_for, waits_only_for
from durable_core.client._start import check_client, compare_input, time_for, write_starts
from durable_core.client._watching import Watcher, existence_check, watching
from durable_core.codec import first_by_value
from durable_core.contract import (
    Catalog,
    Client,
    Durable,
    E,
    Failed,
    Finished,
    Listed,
    Locator,
    Published,
    Recorded,
    Reviver,
    Starter,
    T,
    WorkflowLocks,
)
from durable_core.errors import Misconfigured, NotAsked, ReservedKey
from durable_core.history import RecordedFailure, parent_of, read_outcome
from durable_core.history.messages import NO_START, Envelope
from durable_core.history.sealing import Sealer
from durable_core.history.starts import StartOptions, describe_start
from durable_core.history.tags import TagValue
from durable_core.parsing import Parser, check_parser, parsed

ENTRY_POINTS = urls.ENTRY_POINTS
_ZERO = timedelta(0)
_OF_CHILDREN = (keys.STARTING, keys.CHILD)
_MINUTE = timedelta(minutes=1)
_RECHECK = 2.0  # seconds between two checks for what a store does not announce
_FEW_READERS = 50  # of streams; each further group of this size adds `_RECHECK` to their interval
_SLOWEST = 30  # times `_RECHECK`
_readers: WeakSet[object] = WeakSet()  # a task of each open `told` in this process


async def start(
    client: Client,
    workflow: str,
    value: object = None,
    /,
    *,
    ahead: timedelta = _ZERO,
    delay: timedelta | datetime | None = None,
    deadline: timedelta | datetime | None = None,
    queue: str | None = None,
    tags: Mapping[str, TagValue] | None = None,
) -> Recorded:
    """Starts a workflow, which reads `value` with `run.input`.

    Starting the same id again with the same input changes nothing, so the call is safe to repeat.
    The workflow keeps the options of its first start. A repeat with `ahead` and no `delay` moves a
    workflow that waits in the queue ahead, once.

    Args:
        client: A store, or a client from `joined`.
        workflow: The id. The part before the first `/` names the workflow function.
        value: The input.
        ahead: A priority: the workflow and its children are queued as if they had become due that
            much earlier.
        delay: When it begins: an aware `datetime`, or how long after this call.
        deadline: When it is cancelled: an aware `datetime`, or how long after the delay.
        queue: The queue whose workers run it. By default, that of `client`.
        tags: Names and values by which `workflows` finds it. They are not encrypted.

    Returns:
        The stored input. Its `first` is false if the id was started with another input before.

    Raises:
        NotEncodable: The store's codec cannot encode the value.
        Misconfigured: `client` is not a store, or does not support an option.

    Example:
        ```python
        await start(store, "order/42", {"item": "book"})
        ```
    """
    workflow = as_name(workflow)
    check_client(client, "start", "'order/42', value")
    if ahead == _ZERO and delay is None and deadline is None and queue is None and tags is None:
        written = await current_store(client).arrive(workflow, keys.INPUT, value, ahead=ahead)
    else:
        options = StartOptions(ahead=ahead, delay=delay, deadline=deadline, queue=queue, tags=tags)
        described = describe_start(workflow, value, options, now=await time_for(client, options))
        must_move = bool(ahead) and delay is None and await _may_be_queued(client, workflow)
        (written,) = await write_starts(client, [described], options)
        if must_move:
            await client.arrive(workflow, keys.INPUT, value, ahead=ahead)
    return compare_input(client, workflow, value, written)


async def _may_be_queued(client: Client, workflow: str) -> bool:
    """Returns whether a workflow may wait in a queue, where `start_many` leaves it. [STA-ONCE]"""
    if not isinstance(client, Starter):  # its starts are `arrive`, which moves the workflow
        return False
    if not isinstance(client, Catalog):  # a joined client cannot read
        return True
    listed = await status(client, workflow)
    return listed is not None and listed.state in ("due", "retrying")


async def answer(client: Client, workflow: str, key: str, value: object, /) -> Recorded:
    """Answers a `run.awaiting(key, ...)` for which the workflow is waiting now.

    Use `signal` for an answer that may come before the workflow asks.

    Args:
        client: A store, or a client from `joined`.
        workflow: The id of the workflow.
        key: The name of the wait.
        value: The answer.

    Returns:
        The stored answer. Its `first` is false if another value was there before.

    Raises:
        NotAsked: The workflow does not wait under this key, or waits for another type. The error
            says what it waits for. Nothing was changed.
        NotEncodable: The store's codec cannot encode the value.
        Misconfigured: The store cannot know what the workflow waits for.

    Example:
        ```python
        await answer(store, "order/42", "approved", True)
        ```
    """
    workflow = as_name(workflow)
    key = as_name(key)
    client = current_store(client)
    listed = await status(client, workflow) if isinstance(client, Catalog) else None
    check_answer(listed, key, value)
    try:
        recorded = await client.arrive(workflow, key, value, asked=True)
    except NotAsked:
        from durable_core._compat.histories import has_unknown_waits

        if not await has_unknown_waits(client, listed):
            raise
        recorded = await client.arrive(workflow, key, value)
    return first_by_value(client, value, recorded)


async def signal(
    client: Client, workflow: str, key: str, value: object, /, *, once: str | None = None
) -> Recorded:
    """Answers `run.awaiting(key, ...)`, now or whenever the workflow asks.

    This is the call for webhooks. The value is kept until the workflow reads it, also across
    `Again` and while the workflow has failed. It answers one wait, and never starts a workflow.

    Args:
        client: A store, or a client from `joined`. That cannot read, so it checks no type and
            refuses a failed workflow.
        workflow: The id of the workflow.
        key: The name of the wait.
        value: The answer.
        once: The sender's id of this event. Give it if the workflow uses the same key again after
            `Again`.

    Returns:
        The value that came first, under the key or with this `once`. Its `first` is false if that
        is another value.

    Raises:
        NotAsked: The workflow is unknown or has finished, or it waits for another type. Nothing was
            changed.
        NotEncodable: The store's codec cannot encode the value.
        TooLarge: The value or the number of unread signals exceeds a size limit.

    Example:
        ```python
        await signal(store, "order/42", "paid", True, once=event_id)
        ```
    """
    workflow = as_name(workflow)
    key = as_name(key)
    once = as_name(once)
    client = current_store(client)
    try:
        keys.check_open_key(workflow, key)
    except ReservedKey:
        if not await accepts_former_name(client, workflow, key):
            raise
    keys.check_once(once)
    listed = await status(client, workflow) if isinstance(client, Catalog) else None
    check_answer(listed, key, value)
    if once is None and waits_only_for(listed, key):
        with suppress(NotAsked):  # it has moved on since
            recorded = await client.arrive(workflow, key, value, asked=True)
            return first_by_value(client, value, recorded)
    return await keep_signal(client, workflow, key, value, once, is_awaited=waits_for(listed, key))


async def send(
    client: Client,
    workflow: str,
    message: object,
    /,
    *,
    once: str | None = None,
    start: object = NO_START,
    **options: Unpack[StartOptions],
) -> None:
    """Adds a message to a workflow's inbox, which it reads with `run.receive`.

    Args:
        client: A store, or a client from `joined`.
        workflow: The id of the workflow.
        message: The message.
        once: An idempotency key: calls with the same one deliver one message.
        start: An input. In the same commit, a workflow that is unknown or has finished is started
            with it. A new run replaces the records and the result of the last one.
        **options: With `start`, the options of `durable_core.start` except `deadline`.

    Raises:
        NotAsked: The workflow has failed or, without `start`, is unknown or has finished.
        NotEncodable: The store's codec cannot encode the message, or it is a dict with a key that
            marks a signal, such as "durable:signal".
        TooLarge: The message or the inbox exceeds a size limit.

    Example:
        ```python
        await send(store, "chat/1", "Hello", once=message_id)
        ```
    """
    await deliver(client, workflow, Envelope(message, start), once, options)


async def cancel(client: Client, workflow: str, reason: str = "", /) -> None:
    """Requests the cancellation of a workflow.

    Running steps finish, and no new one begins. One call of the workflow then raises `Cancelled`,
    so that it can clean up. If it lets the exception propagate, `result` returns a `Failed` whose
    `cancelled` is true. This also works on a failed workflow.

    Args:
        client: A store, or a client from `joined`.
        workflow: The id of the workflow.
        reason: For `Cancelled.reason` and the result. The first one counts.

    Raises:
        NotAsked: The workflow is unknown or has finished.
        Misconfigured: It has failed in another queue, and the store cannot revive it from this one.

    Example:
        ```python
        await cancel(store, "order/42", "the customer withdrew")
        ```
    """
    workflow = as_name(workflow)
    await current_store(client).arrive(workflow, keys.CANCEL, reason, asked=True)
    if isinstance(client, Reviver):
        await client.revive(workflow)
    elif hasattr(client, "scheduler"):
        # a joined client without `revive` can only leave the request
        await revive(cast("Durable", client), workflow)


@overload
async def result(
    durable: Durable[E], workflow: str, /, *, wait: timedelta = _ZERO
) -> Finished[object] | Failed | None: ...


@overload
async def result(
    durable: Durable[E], workflow: str, parse: Parser[T], /, *, wait: timedelta = _ZERO
) -> Finished[T] | Failed | None: ...


async def result(
    durable: Durable[E],
    workflow: str,
    parse: Parser[object] = object,
    /,
    *,
    wait: timedelta = _ZERO,
) -> Finished[object] | Failed | None:
    """Returns how a workflow ended, and optionally waits for that.

    If the workflow has already failed when the wait begins, the log says how to retry it.

    Args:
        durable: The store.
        workflow: The id of the workflow.
        parse: The type of the result, or a function that parses it. By default the result is
            returned in its stored form.
        wait: The maximum time to wait for the workflow to end.

    Returns:
        `Finished` with the result, `Failed` if the workflow failed permanently or was cancelled, or
        `None` if it has not ended or is unknown. `status` has the details.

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
    with watching(durable, workflow, keys.check_wait(wait)) as watcher:
        return await _wait_for_result(durable, watcher, workflow, parse, wait)


async def _wait_for_result(
    durable: Durable[E], watcher: Watcher, workflow: str, parse: Parser[object], wait: timedelta
) -> Finished[object] | Failed | None:
    monotonic = monotonic_of(durable)
    until = monotonic() + keys.check_wait(wait).total_seconds()
    is_bound = _is_bound_to_queue(durable)
    has_waited = False
    while True:
        ended = await watcher.result(workflow)
        if ended is None and is_bound:
            ended = await _failure_elsewhere(durable, workflow)
        if isinstance(ended, Failed) and wait and not has_waited:
            log.warning(
                "%s had failed before, and does not run again until revive(store, %r)",
                workflow,
                workflow,
            )
        if isinstance(ended, Finished):
            ended = await _interpret_outcome(durable, workflow, ended)
        if isinstance(ended, Finished):
            return Finished(parsed(workflow, keys.OUTCOME, parse, ended.value))
        left = until - monotonic()
        if ended is not None or left <= 0:
            return Sealer.of(durable).reveal(ended)
        has_waited = True
        if is_bound:
            left = min(left, _RECHECK)
        await watcher.watch(workflow, timedelta(seconds=left))


async def _failure_elsewhere(durable: Durable[E], workflow: str) -> Failed | None:
    """Returns a failure in another queue that the store's `result` lacks. [RUN-ANY-QUEUE]"""
    failed = await _find_failed_elsewhere(durable, workflow)
    return None if failed is None else Failed(failed.reason or "")


async def _interpret_outcome(
    durable: Durable[E], workflow: str, stored: Finished[object]
) -> Finished[object] | Failed:
    """Returns what a stored outcome means.

    In data format 1 a workflow could return the value that marks a cancellation.
    """
    ended = read_outcome(stored.value)
    if isinstance(ended, Failed):
        from durable_core._compat.histories import has_former_outcome

        checkpointer = current_store(durable.checkpointer)
        marks = (keys.FORMAT, keys.OUTCOME, keys.CANCEL)
        if has_former_outcome(checkpointer, await load_at_least(checkpointer, workflow, marks)):
            return stored
    return ended


def monotonic_of(store: object) -> Callable[[], float]:
    """Returns the store's monotonic clock, which a test can move, or else the system's."""
    clock: Callable[[], float] = getattr(store, "monotonic", time.monotonic)
    return clock


async def status(store: Catalog, workflow: str, /) -> Listed | None:
    """Returns a workflow's state, what it waits for, who runs it, and why it last failed.

    Args:
        store: The store.
        workflow: The id of the workflow.

    Returns:
        The workflow's row in the catalog, or `None` if it is unknown.

    Example:
        ```python
        listed = await status(store, "order/42")
        if listed is not None:
            print(listed.state, listed.waiting)
        ```
    """
    workflow = as_name(workflow)
    keys.check_workflow(workflow)
    found = await current_store(store).workflows(prefix=workflow, limit=1)
    listed = found[0] if found and found[0].workflow == workflow else None
    if listed is not None and listed.other_queue and isinstance(store, Locator):
        listed = await store.locate(workflow)
    return Sealer.of(store).reveal(listed)


async def revive(durable: Durable[E], workflow: str, /) -> bool:
    """Retries a failed workflow, once you have fixed the cause.

    It keeps its records, and resumes from there.

    Args:
        durable: The store.
        workflow: The id of the workflow.

    Returns:
        Whether the workflow had failed.

    Raises:
        Misconfigured: It has failed in another queue, and the store cannot revive it from this one.

    Example:
        ```python
        await revive(store, "order/42")
        ```
    """
    workflow = as_name(workflow)
    if await revive_failed(durable, workflow):
        return True
    if (found := await _find_failed_elsewhere(durable, workflow)) is not None:
        queue = found.other_queue
        raise Misconfigured(
            f"workflow {workflow!r} has failed in the queue {queue!r}: use a store opened with "
            f"queue={queue!r}"
        )
    return False


def _is_bound_to_queue(store: object) -> bool:
    """Returns whether only the store's catalog can show a failure in another queue."""
    return not hasattr(store, "revive") and isinstance(store, Catalog)


async def _find_failed_elsewhere(store: object, workflow: str) -> Listed | None:
    if not _is_bound_to_queue(store):
        return None
    found = await status(cast("Catalog", store), workflow)  # as `_is_bound_to_queue` checked
    if found is not None and found.state == "failed" and found.other_queue:
        return found
    return None


async def delete(durable: Durable[E], workflow: str, /) -> int:
    """Stops a workflow immediately and deletes its records. To let it clean up, use `cancel`.

    A parent that waits for the workflow gets `StepFailed` with the kind "Deleted", and the children
    of the workflow are cancelled. The store's own `delete` method does neither.

    Args:
        durable: The store.
        workflow: The id of the workflow.

    Returns:
        How many records it had.

    Example:
        ```python
        await delete(store, "order/42")
        ```
    """
    workflow = as_name(workflow)
    check_not_joined(durable, "delete")
    records = await durable.checkpointer.load(workflow)
    parent = parent_of(records)
    has_family = parent is not None or any(key.startswith(_OF_CHILDREN) for key in records)
    if has_family and isinstance(durable, WorkflowLocks):
        await durable.refuse_callers_lock(workflow)
    if parent is not None:
        gone = RecordedFailure("Deleted", f"somebody deleted {workflow!r}").as_record()
        await send_to_engine(current_store(durable), parent, keys.ENDED + workflow, gone)
    if keys.OUTCOME in records:
        count = await durable.delete(workflow)
    else:
        count = await _delete_with_children(current_store(durable), workflow, records)
    await delete_replies(durable, workflow)
    return count


async def _delete_with_children(
    durable: Durable[E], workflow: str, records: Mapping[str, object]
) -> int:
    """Deletes an unfinished workflow, and cancels its children. [RUN-CHILD-ORPHAN]

    The children come first, so that an interrupted call can be repeated. A note keeps the workflow
    from acting on their ends meanwhile. [RUN-CHILD-DELETED]
    """
    if any(key.startswith(_OF_CHILDREN) for key in records):
        await durable.checkpointer.supply(workflow, keys.DELETING, None)
    await cancel_children_of(durable, workflow, records, PARENT_DELETED)
    newer = await durable.checkpointer.load(workflow, skip=len(records))
    count = await durable.delete(workflow)
    if count and (keys.DELETING in records or keys.DELETING in newer):
        count -= 1
    if any(key.startswith(_OF_CHILDREN) for key in newer):
        await cancel_children_of(durable, workflow, {**records, **newer}, PARENT_DELETED)
    return count


async def told(
    durable: Durable[E], workflow: str, /, *, after: int = 0
) -> AsyncGenerator[Published[object]]:
    """Subscribes to what a workflow publishes with `tell`, until the workflow ends or is deleted.

    A workflow that has not been started yet is waited for. A deletion is noticed within two
    seconds. With many readers in one process it takes longer, up to a minute.

    Args:
        durable: The store.
        workflow: The id of the workflow.
        after: The number of the last entry that you have. Reading resumes with the next one.

    Yields:
        Each entry once, in order.

    Raises:
        Misconfigured: The store has no streams.

    Example:
        ```python
        async for entry in told(store, "chat/1"):
            print(entry.number, entry.value)
        ```
    """
    workflow = as_name(workflow)
    store = streams_of(durable.checkpointer)
    was_seen = after > 0 or await _exists(durable, workflow)
    ending = asyncio.ensure_future(result(durable, workflow, object, wait=keys.MAX_DURATION))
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
                    exists = await _exists(durable, workflow)  # no store announces a delete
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
                ending.result()  # which raises what went wrong there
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


async def _exists(durable: Durable[E], workflow: str) -> bool:
    if (exists := existence_check(durable)) is not None:
        return await exists(workflow)
    if isinstance(durable, Catalog):
        return await status(durable, workflow) is not None
    return bool(await durable.checkpointer.load(workflow))


def joined(durable: Durable[E], connection: object, /) -> Client:
    """Returns a client that writes in your open transaction.

    Your rows and the start of their workflow are then one commit. Make the client's calls the last
    ones before that commit.

    Args:
        durable: The store.
        connection: To the store's database: a session or connection of SQLAlchemy, or a connection
            of psycopg, psycopg2, asyncpg, sqlite3 or aiosqlite.

    Returns:
        A client for `start`, `start_many`, `answer`, `signal`, `send` and `cancel`.

    Raises:
        Misconfigured: The store cannot join a transaction, as on Redis.

    Example:
        ```python
        async with connection.transaction():
            await connection.execute("INSERT INTO orders (id) VALUES (42)")
            await start(joined(store, connection), "order/42")
        ```
    """
    # it takes a connection of the store's own type
    join: Callable[[object], Client] | None = getattr(durable, "joined", None)
    if join is None:
        name = type(durable).__name__
        raise Misconfigured(
            f"{name} cannot write in a transaction of yours: start the workflow after your commit"
        )
    return join(connection)


class Store(Durable, Catalog, Protocol):
    """A store that was opened by its URL: it runs workflows and has a catalog of them."""


def open(url: urls.StoreUrl, /, **options: object) -> AbstractAsyncContextManager[Store]:
    """Opens the store for a URL.

    Args:
        url: For example `sqlite:///shop.db`, `postgresql://…` or `redis://…`, or the path of an
            SQLite file. `durable_core.backend.urls.normalize` lists the spellings.
        **options: `queue`, `lease`, `codec`, `limits` (a `SizeLimits`), and the store's own
            options.

    Returns:
        A context manager that yields the store, and closes it afterwards.

    Raises:
        Misconfigured: No installed package has a store for the URL. The error names the one to
            install.

    Example:
        ```python
        async with open("sqlite:///shop.db") as store:
            await start(store, "order/42")
        ```
    """
    url = urls.normalize(url)
    # costs as much as all else here, and most programs never call it
    from importlib.metadata import entry_points

    scheme = url.partition("://")[0].lower()
    points = entry_points(group=ENTRY_POINTS, name=scheme)
    if not points and scheme == "unix":  # redis-py's spelling of a socket
        points = entry_points(group=ENTRY_POINTS, name="redis")
    found = {point.value: point for point in points}
    if not found:
        if scheme in urls.STORES:
            what = f"install durable-{urls.STORES[scheme]} from the repository, not from PyPI"
        else:
            what = f"the known schemes are {', '.join(urls.STORES)}"
        raise Misconfigured(f"no store for {scheme}:// is installed: {what}")
    if len(found) > 1:
        raise Misconfigured(
            f"several stores are installed for {scheme}://: {', '.join(sorted(found))}; open one "
            "by its own name"
        )
    opener: Callable[..., AbstractAsyncContextManager[Store]] = next(iter(found.values())).load()
    limits = cast("SizeLimits | None", options.pop("limits", None))  # `set_limits` checks it
    opening = opener(url, **options)
    return opening if limits is None else with_limits(opening, limits)


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = former_names(__name__, "durable_core._compat.names")
