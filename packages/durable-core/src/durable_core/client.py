"""What an application does with workflows from outside: start one, read its result, answer it, open
a store.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Protocol, cast, overload

from durable_core import keys
from durable_core._answers import check_answer
from durable_core._engine.children import ending, parent_of
from durable_core._failure_report import log
from durable_core._send_signal import keep_signal, waits_only_for
from durable_core._store_calls import revive_failed, send_to_engine, streams_of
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
    T,
)
from durable_core.deprecation import accepts_former_name, current_store, former_names
from durable_core.errors import Misconfigured, NotAsked, NotEncodable, ReservedKey, shortened
from durable_core.parsing import Parser, check_parser, parsed
from durable_core.sealing import Sealer
from durable_core.signalling import is_signal

ENTRY_POINTS = "durable.stores"
_ZERO = timedelta(0)
_MINUTE = timedelta(minutes=1)
_RECHECK = 2.0  # seconds between two checks for what a store does not announce
_STORES = {
    "sqlite": "sqlite",
    "postgresql": "postgres",
    "postgres": "postgres",
    "redis": "redis",
    "rediss": "redis",
}


async def start(
    client: Client, workflow: str, value: object = None, /, *, ahead: timedelta = _ZERO
) -> Recorded:
    """Starts a workflow with its input, in one call.

    `ahead` is a priority: the workflow gets the place in the queue that it would have if it had
    been started that much earlier.

    [RUN-START] It is `arrive` under the key `input`, for which `run.input` waits; `first` is false
        when the id was started with another one.

    Raises: `NotEncodable`; `Misconfigured` if `client` is not a store.
    """
    if not hasattr(client, "arrive"):
        raise Misconfigured(
            f"start() was given {shortened(client)} for a store: write start(store, 'order/42', "
            "value)"
        )
    recorded = first_by_value(
        client, value, await current_store(client).arrive(workflow, keys.INPUT, value, ahead=ahead)
    )
    if not recorded.first:
        log.warning(
            "%s was started before with another input, and keeps it: take another id for another "
            "workflow",
            workflow,
        )
    return recorded


async def answer(client: Client, workflow: str, key: str, value: object, /) -> Recorded:
    """Gives a workflow the value that it waits for under a key.

    `first` is false when another one was there before.

    [RUN-ANSWER] A value that nobody waits for is refused, and nothing changes. So is one of another
        type than the body asks for, as far as the store shows what that is. An answer that may come
        before the question needs `signal`.

    Raises: `NotAsked`, which says what the workflow waits for; `NotEncodable`; `Misconfigured`
    where the store cannot know.
    """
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

    This is the call for webhooks.

    [RUN-SIGNAL] The value is kept until the workflow reads it, also across `Again` and while the
        workflow has failed, and it answers one wait. It never starts a workflow. If the workflow
        already waits, a value of a wrong type is refused; one that came earlier makes the attempt
        fail, and a corrected signal counts. Without `once`, a signal for a key that has an answer
        in this life changes nothing. With `once`, each id counts once, and signals for one key
        answer one life each, in order.
    [RUN-EARLY] An early answer that was given by `arrive` belongs to its life: if `Again` discards
        it unread, the log says so. When the body reads one that lies before records of earlier
        calls, a worker records their keys under `life:asked:`.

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
        NotEncodable: The store's codec cannot carry the value.

    Example:
        await signal(store, "order/42", "paid", True, once=event_id)
    """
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
            return first_by_value(
                client, value, await client.arrive(workflow, key, value, asked=True)
            )
    return await keep_signal(client, workflow, key, value, once)


async def send(
    client: Client, workflow: str, message: object, /, *, once: str | None = None
) -> None:
    """Sends a message to a workflow that has not ended.

    Repeated with the same `once` it is the same message. [RUN-ANSWER]

    Raises: `NotAsked` for a workflow that is unknown, finished or failed; `NotEncodable`, also for
    a dict with a key that marks a signal, such as "durable:signal".
    """
    if is_signal(message):
        raise NotEncodable(
            "a dict with the key 'durable:signal' or 'durable:signals' is kept for signals",
            workflow,
            keys.INBOX,
        )
    await current_store(client).deliver(workflow, message, once=once, asked=True)


async def cancel(client: Client, workflow: str, reason: str = "", /) -> None:
    """Asks a workflow to end.

    It receives `Cancelled`, and may clean up first. This also works on a failed workflow.

    [RUN-CANCEL] From then on no effect and no wait begins, and running calls finish. When no branch
        can go on, one call raises `Cancelled`. It is the same call on every pass, even if its
        answer has come since. What the body does then runs as usual. If the body lets the exception
        through, the workflow ends as cancelled, and `result` says so. If the body returns, the
        workflow has finished. A running pass checks for a cancellation at its next call, if it has
        not checked for a twentieth of its liveness window. An `at_most_once` step whose outcome is
        unknown raises `OutcomeUnknown` instead.
    [RUN-CANCEL-FAILED] A failed workflow is revived to be told, and so are its failed children. A
        body that fails because a call has failed, or gave what it cannot parse, is told at that
        call. One that fails otherwise before it is told ends as cancelled without cleanup, which is
        logged, and its children are cancelled. While the body does not ask for all saved results,
        it first has five attempts: another version may know more. Only a cleanup that fails leaves
        a failed workflow.

    Args:
        client: A store, or a client from `joined`.
        workflow: The id of the workflow.
        reason: For `Cancelled.reason` and the result. The first one counts.

    Raises:
        NotAsked: The workflow is unknown or has finished.
        Misconfigured: It has failed in another queue, and the store cannot revive it from this one.
    """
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
    """Returns how the workflow ended, waiting for it at most `wait`; `None` when it has not: see
    `status`.

    Clauses: [DUR-RESULT]

    If the workflow has already failed when the wait begins, the log says how to revive it: the
    mistake may be fixed by now.

    Raises: `NotParsed` when the parser refuses the outcome.
    """
    keys.check_workflow(workflow)
    check_parser(parse)
    monotonic = monotonic_of(durable)
    until = monotonic() + keys.check_wait(wait).total_seconds()
    has_waited = False
    while True:
        ended = await durable.result(workflow)
        if ended is None and (found := await _failed_elsewhere(durable, workflow)) is not None:
            ended = Failed(found.reason or "")
        if isinstance(ended, Failed) and wait and not has_waited:
            log.warning(
                "%s had failed before, and does not run again until revive(store, %r)",
                workflow,
                workflow,
            )
        if isinstance(ended, Finished):
            ended = await _ending(durable, workflow, ended)
        if isinstance(ended, Finished):
            return Finished(parsed(workflow, keys.OUTCOME, parse, ended.value))
        left = until - monotonic()
        if ended is not None or left <= 0:
            return Sealer.of(durable).reveal(ended)
        has_waited = True
        await durable.watch(
            workflow,
            timedelta(seconds=min(left, _RECHECK) if _is_bound_to_queue(durable) else left),
        )


async def _ending(
    durable: Durable[E], workflow: str, stored: Finished[object]
) -> Finished[object] | Failed:
    """Returns what a stored outcome means.

    In data format 1 a body could return what marks a cancellation today.
    """
    ended = ending(stored.value)
    if isinstance(ended, Failed):
        from durable_core._compat.histories import has_former_outcome

        checkpointer = current_store(durable.checkpointer)
        if has_former_outcome(checkpointer, await checkpointer.load(workflow)):
            return stored
    return ended


def monotonic_of(store: object) -> Callable[[], float]:
    """Returns the store's own monotonic clock, which a test can move, or the system's where it has
    none.
    """
    clock: Callable[[], float] = getattr(store, "monotonic", time.monotonic)
    return clock


async def status(store: Catalog, workflow: str, /) -> Listed | None:
    """Says where a workflow stands: its `state`, what it waits for, who runs it, why it last
    failed. `None` if there is none.
    """
    keys.check_workflow(workflow)
    found = await current_store(store).workflows(prefix=workflow, limit=1)
    listed = found[0] if found and found[0].workflow == workflow else None
    if listed is not None and listed.other_queue and isinstance(store, Locator):
        listed = await store.locate(workflow)
    return Sealer.of(store).reveal(listed)


async def revive(durable: Durable[E], workflow: str, /) -> bool:
    """Retries a failed workflow, once you have fixed the cause.

    It keeps its records, and resumes from there.

    [RUN-ANY-QUEUE] `result`, `told` and `revive` agree with `status`, whatever queue the caller's
        store has. With a store that cannot revive in another queue, `revive` raises an error that
        names the queue.

    Returns:
        Whether the workflow had failed.

    Raises:
        Misconfigured: It has failed in another queue, and the store cannot revive it from this one.
    """
    if await revive_failed(durable, workflow):
        return True
    if (found := await _failed_elsewhere(durable, workflow)) is not None:
        queue = found.other_queue
        raise Misconfigured(
            f"workflow {workflow!r} has failed in the queue {queue!r}: use a store opened with "
            f"queue={queue!r}"
        )
    return False


def _is_bound_to_queue(store: object) -> bool:
    """Says whether only the store's catalog can show a failure in another queue."""
    return not isinstance(store, Reviver) and isinstance(store, Catalog)


async def _failed_elsewhere(store: object, workflow: str) -> Listed | None:
    found = await status(cast("Catalog", store), workflow) if _is_bound_to_queue(store) else None
    return found if found is not None and found.state == "failed" and found.other_queue else None


async def delete(durable: Durable[E], workflow: str, /) -> int:
    """Stops a workflow at once and forgets it; returns how many records it had.

    Nothing is cleaned up.

    [RUN-DELETE] A workflow that waits for the result of this one, because it started it, is told:
        `StepFailed`, with the kind "Deleted". `durable.delete` alone tells nobody.
    """
    if (parent := parent_of(await durable.checkpointer.load(workflow))) is not None:
        gone = {"kind": "Deleted", "message": f"somebody deleted {workflow!r}"}
        await send_to_engine(current_store(durable), parent, keys.ENDED + workflow, gone)
    return await durable.delete(workflow)


async def told(
    durable: Durable[E], workflow: str, /, *, after: int = 0
) -> AsyncGenerator[Published[object]]:
    """Yields what the workflow tells, as it comes, until it has ended:
    `async for entry in told(durable, "chat/1")`.

    `after` is the number of the last entry that the reader has: reading continues with the next
    one.

    [RUN-TOLD] Every entry after that number comes once, in order, no matter why the reader asks
        again. It ends when the workflow has an outcome or has failed, and everything was read. A
        workflow that is yet to be started is waited for. If it is deleted after the reader has seen
        it, or the reader continues after a number, the reading ends within seconds.

    Raises: `Misconfigured` for a store without streams.
    """
    store = streams_of(durable.checkpointer)
    was_seen = after > 0 or await _exists(durable, workflow)
    ending = asyncio.ensure_future(result(durable, workflow, object, wait=keys.MAX_DURATION))
    try:
        while True:
            has_ended = ending.done()
            reading = asyncio.ensure_future(
                store.published(workflow, after=after, wait=_ZERO if has_ended else _MINUTE)
            )
            try:
                awaited = (reading,) if has_ended else (reading, ending)
                while not (
                    await asyncio.wait(
                        awaited, timeout=_RECHECK, return_when=asyncio.FIRST_COMPLETED
                    )
                )[0]:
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


async def _exists(durable: Durable[E], workflow: str) -> bool:
    if isinstance(durable, Catalog):
        return await status(durable, workflow) is not None
    return bool(await durable.checkpointer.load(workflow))


def joined(durable: Durable[E], connection: object, /) -> Client:
    """Returns a client that writes in your own open transaction: your rows and the start of their
    workflow are one commit.

    `connection` is yours, to the database of the store. Make these calls the last ones before your
    commit.

    Raises: `Misconfigured` for a store that cannot, such as Redis.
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
    """A store that was opened by its URL: for workflows, and for those who look at them."""


def open(url: str, /, **options: object) -> AbstractAsyncContextManager[Store]:
    """Opens the installed store for a URL, such as `sqlite:///shop.db`, `postgresql://…` or
    `redis://…`: use it in `async with`.

    The options are the store's own, and `queue`, `lease` and `codec`.

    Raises: `Misconfigured` when no installed distribution has such a store, naming the one to
    install.
    """
    scheme, separator, _ = url.partition("://")
    if not separator or not scheme:
        raise Misconfigured(
            "a store is opened by a URL, such as sqlite:///shop.db, postgresql://… or redis://…"
        )
    # costs as much as all else here, and most programs never call it
    from importlib.metadata import entry_points

    scheme = scheme.lower()
    found = {point.value: point for point in entry_points(group=ENTRY_POINTS, name=scheme)}
    if not found:
        what = (
            f"install durable-{_STORES[scheme]}"
            if scheme in _STORES
            else f"the ones we know are {', '.join(_STORES)}"
        )
        raise Misconfigured(f"no store for {scheme}:// is installed: {what}")
    if len(found) > 1:
        raise Misconfigured(
            f"several stores are installed for {scheme}://: {', '.join(sorted(found))}; open one "
            "by its own name"
        )
    opener: Callable[..., AbstractAsyncContextManager[Store]] = next(iter(found.values())).load()
    return opener(url, **options)


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = former_names(__name__, "durable_core._compat.names")
