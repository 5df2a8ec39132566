"""What an application does with workflows from outside: start one, read its result, answer it, open a store."""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager
from datetime import timedelta
from typing import TYPE_CHECKING, Protocol, overload

from durable_core import keys
from durable_core._answers import check_answer
from durable_core._child import ending, parent_of, send_to_engine
from durable_core._failure_report import log
from durable_core._stream import streams_of
from durable_core.codec import first_by_value
from durable_core.contract import Catalog, Client, Durable, E, Failed, Finished, Listed, Published, Recorded, T
from durable_core.deprecation import current_store, former_names
from durable_core.errors import Misconfigured, shortened
from durable_core.parsing import Parser, check_parser, parsed
from durable_core.sealing import Sealer

ENTRY_POINTS = "durable.stores"
_ZERO = timedelta(0)
_MINUTE = timedelta(minutes=1)
_STORES = {"sqlite": "sqlite", "postgresql": "postgres", "postgres": "postgres", "redis": "redis", "rediss": "redis"}


async def start(client: Client, workflow: str, value: object = None, /, *, ahead: timedelta = _ZERO) -> Recorded:
    """Starts a workflow with its input, in one call.

    `ahead` is a priority: the workflow gets the place in the queue that it would have if it had been started that much earlier.

    [RUN-START] It is `arrive` under the key `input`, for which `run.input` waits; `first` is false when the id was started with
        another one.

    Raises: `NotEncodable`; `Misconfigured` if `client` is not a store.
    """
    if not hasattr(client, "arrive"):
        raise Misconfigured(f"start() was given {shortened(client)} for a store: write start(store, 'order/42', value)")
    recorded = first_by_value(client, value, await current_store(client).arrive(workflow, keys.INPUT, value, ahead=ahead))
    if not recorded.first:
        log.warning("%s was started before with another input, and keeps it: take another id for another workflow", workflow)
    return recorded


async def answer(client: Client, workflow: str, key: str, value: object, /) -> Recorded:
    """Gives a workflow the value that it waits for under a key. `first` is false when another one was there before.

    [RUN-ANSWER] A value that nobody waits for is refused, and nothing changes. So is one of another type than the body asks for,
        as far as the store shows what that is. `client.arrive` takes any: it is for answers that may come before the question.

    Raises: `NotAsked`, which says what the workflow waits for; `NotEncodable`; `Misconfigured` where the store cannot know.
    """
    if isinstance(client, Catalog):
        check_answer(await status(client, workflow), key, value)
    return first_by_value(client, value, await current_store(client).arrive(workflow, key, value, asked=True))


async def send(client: Client, workflow: str, message: object, /, *, once: str | None = None) -> None:
    """Sends a message to a workflow that has not ended. Repeated with the same `once` it is the same message. [RUN-ANSWER]

    Raises: `NotAsked` for a workflow that is unknown, finished or failed; `NotEncodable`.
    """
    await current_store(client).deliver(workflow, message, once=once, asked=True)


async def cancel(client: Client, workflow: str, reason: str = "", /) -> None:
    """Asks a workflow to end. Its body is told, by `Cancelled`, and may clean up before.

    [RUN-CANCEL] From then on no effect and no wait begins, and running calls finish. When no branch can go on, one call raises
        `Cancelled`. It is the same call on every pass, even if its answer has come since. What the body does then runs as usual.
        If the body lets the exception through, the workflow ends as cancelled, and `result` says so. If the body returns, the
        workflow has finished. A running pass checks for a cancellation at its next call, if it has not checked for a twentieth of
        its liveness window. A failed workflow is told when it is revived. An `at_most_once` step whose outcome is unknown raises
        `OutcomeUnknown` instead.
        A body that fails because it cannot read an answer is told at that wait, unless it has recorded steps beyond it.

    Raises: `NotAsked` for a workflow that is unknown or finished.
    """
    await current_store(client).arrive(workflow, keys.CANCEL, reason, asked=True)


@overload
async def result(durable: Durable[E], workflow: str, /, *, wait: timedelta = _ZERO) -> Finished[object] | Failed | None: ...


@overload
async def result(
    durable: Durable[E], workflow: str, parse: Parser[T], /, *, wait: timedelta = _ZERO
) -> Finished[T] | Failed | None: ...


async def result(
    durable: Durable[E], workflow: str, parse: Parser[object] = object, /, *, wait: timedelta = _ZERO
) -> Finished[object] | Failed | None:
    """Returns how the workflow ended, waiting for it at most `wait`; `None` when it has not: see `status`. [DUR-RESULT]

    If the workflow has already failed when the wait begins, the log says how to revive it: the mistake may be fixed by now.

    Raises: `NotParsed` when the parser refuses the outcome.
    """
    keys.check_workflow(workflow)
    check_parser(parse)
    monotonic = monotonic_of(durable)
    until = monotonic() + keys.check_wait(wait).total_seconds()
    has_waited = False
    while True:
        ended = await durable.result(workflow)
        if isinstance(ended, Failed) and wait and not has_waited:
            log.warning("%s had failed before, and does not run again until revive(store, %r)", workflow, workflow)
        if isinstance(ended, Finished):
            ended = ending(ended.value)
        if isinstance(ended, Finished):
            return Finished(parsed(workflow, keys.OUTCOME, parse, ended.value))
        left = until - monotonic()
        if ended is not None or left <= 0:
            return Sealer.of(durable).reveal(ended)
        has_waited = True
        await durable.watch(workflow, timedelta(seconds=left))


def monotonic_of(store: object) -> Callable[[], float]:
    """Returns the store's own monotonic clock, which a test can move, or the system's where it has none."""
    clock: Callable[[], float] = getattr(store, "monotonic", time.monotonic)
    return clock


async def status(store: Catalog, workflow: str, /) -> Listed | None:
    """Says where a workflow stands: its `state`, what it waits for, who runs it, why it last failed. `None` if there is none."""
    keys.check_workflow(workflow)
    found = await current_store(store).workflows(prefix=workflow, limit=1)
    return Sealer.of(store).reveal(found[0]) if found and found[0].workflow == workflow else None


async def revive(durable: Durable[E], workflow: str, /) -> bool:
    """Lets a failed workflow run again, once you have fixed what was wrong; says whether it had failed.

    Its records are kept, and it goes on from there.
    """
    has_failed = isinstance(await durable.result(workflow), Failed)
    if has_failed:
        await current_store(durable.scheduler).make_due(workflow, revive=True)
    return has_failed


async def delete(durable: Durable[E], workflow: str, /) -> int:
    """Stops a workflow at once and forgets it; returns how many records it had. Nothing is cleaned up.

    [RUN-DELETE] A workflow that waits for the result of this one, because it started it, is told: `StepFailed`, with the kind
        "Deleted". `durable.delete` alone tells nobody.
    """
    if (parent := parent_of(await durable.checkpointer.load(workflow))) is not None:
        gone = {"kind": "Deleted", "message": f"somebody deleted {workflow!r}"}
        await send_to_engine(current_store(durable), parent, keys.ENDED + workflow, gone)
    return await durable.delete(workflow)


async def told(durable: Durable[E], workflow: str, /, *, after: int = 0) -> AsyncGenerator[Published[object]]:
    """Yields what the workflow tells, as it comes, until it has ended: `async for entry in told(durable, "chat/1")`.

    `after` is the number of the last entry that the reader has: reading continues with the next one.

    [RUN-TOLD] Every entry after that number comes once, in order, no matter why the reader asks again. It ends when
        the workflow has an outcome or has failed, and everything was read. A workflow that is yet to be started is waited for.

    Raises: `Misconfigured` for a store without streams.
    """
    store = streams_of(durable.checkpointer)
    ending = asyncio.ensure_future(result(durable, workflow, object, wait=keys.MAX_DURATION))
    try:
        while True:
            has_ended = ending.done()
            reading = asyncio.ensure_future(store.published(workflow, after=after, wait=_ZERO if has_ended else _MINUTE))
            try:
                await asyncio.wait((reading,) if has_ended else (reading, ending), return_when=asyncio.FIRST_COMPLETED)
                entries = reading.result() if reading.done() else ()
            finally:
                reading.cancel()
            for entry in entries:
                yield entry
                after = entry.number
            if has_ended and not entries:
                ending.result()  # which raises what went wrong there
                return
    finally:
        ending.cancel()


def joined(durable: Durable[E], connection: object, /) -> Client:
    """Returns a client that writes in your own open transaction: your rows and the start of their workflow are one commit.

    `connection` is yours, to the database of the store. Make these calls the last ones before your commit.

    Raises: `Misconfigured` for a store that cannot, such as Redis.
    """
    join: Callable[[object], Client] | None = getattr(durable, "joined", None)  # it takes a connection of the store's own type
    if join is None:
        name = type(durable).__name__
        raise Misconfigured(f"{name} cannot write in a transaction of yours: start the workflow after your commit")
    return join(connection)


class Store(Durable, Catalog, Protocol):
    """A store that was opened by its URL: for workflows, and for those who look at them."""


def open(url: str, /, **options: object) -> AbstractAsyncContextManager[Store]:
    """Opens the installed store for a URL, such as `sqlite:///shop.db`, `postgresql://…` or `redis://…`: use it in `async with`.

    The options are the store's own, and `queue`, `lease` and `codec`.

    Raises: `Misconfigured` when no installed distribution has such a store, naming the one to install.
    """
    scheme, separator, _ = url.partition("://")
    if not separator or not scheme:
        raise Misconfigured("a store is opened by a URL, such as sqlite:///shop.db, postgresql://… or redis://…")
    from importlib.metadata import entry_points  # costs as much as all else here, and most programs never call it

    scheme = scheme.lower()
    found = {point.value: point for point in entry_points(group=ENTRY_POINTS, name=scheme)}
    if not found:
        what = f"install durable-{_STORES[scheme]}" if scheme in _STORES else f"the ones we know are {', '.join(_STORES)}"
        raise Misconfigured(f"no store for {scheme}:// is installed: {what}")
    if len(found) > 1:
        raise Misconfigured(f"several stores are installed for {scheme}://: {', '.join(sorted(found))}; open one by its own name")
    opener: Callable[..., AbstractAsyncContextManager[Store]] = next(iter(found.values())).load()
    return opener(url, **options)


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = former_names(__name__, "durable_core._compat.names")
