"""How a blocking client waits for the end of a workflow, or for the entries of its stream.

On SQLite, an open transaction of the caller may hold the write lock. No worker can write until that
transaction ends, so a wait would last forever.
"""

import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from datetime import timedelta
from typing import Protocol, cast

from durable_core import Store, keys
from durable_core.contract import Published, SingleWriter, Streams, offers
from durable_core.errors import Misconfigured
from durable_flow._bridge.store_thread import StoreThread
from durable_flow.runtime import client
from durable_flow.runtime.events import log

_ZERO = timedelta(0)


class ReadFromStore(Protocol):
    """Calls a function that only reads, in the store's thread. With `waits` it has no timeout."""

    def __call__[T](
        self, function: Callable[[Store], Awaitable[T]], /, *, waits: bool = False
    ) -> T: ...


async def is_locked_by_caller(store: Store) -> bool:
    """Returns whether the caller's transaction holds the write lock of a store that has one."""
    return offers(store, SingleWriter) and await store.is_locked_by_caller()


def countdown(wait: timedelta, least: timedelta = _ZERO) -> Callable[[], timedelta]:
    """Returns a function that gives the time left of `wait`, for a read that may be repeated."""
    total = keys.check_wait(wait)
    began = time.monotonic()
    return lambda: max(total - timedelta(seconds=time.monotonic() - began), least)


def wait_for_end[T](
    read: ReadFromStore,
    read_end: Callable[[Store, timedelta], Awaitable[T]],
    wait: timedelta,
    *,
    has_write_lock: Callable[[], bool],
) -> T:
    """Calls `read_end` with the remaining time of the wait.

    If the caller holds the store's write lock, no workflow can end, so it reads without waiting.
    """
    left = countdown(wait)
    if wait and has_write_lock():
        ended = read(lambda store: read_end(store, _ZERO))
        if ended is None:
            log.warning(
                "result() does not wait: no workflow can end while your own open transaction "
                "holds the store's write lock. Wait after the commit"
            )
        return ended
    return read(lambda store: read_end(store, left()), waits=wait > _ZERO)


def read_stream(
    read: ReadFromStore, thread: StoreThread, workflow: str, after: int
) -> Iterator[Published[object]]:
    """Yields the entries of a workflow's stream as they come, until the workflow has ended."""
    source: Store | None = None
    entries: AsyncGenerator[Published[object]] | None = None

    async def read_next(store: Store) -> Published[object] | None:
        nonlocal source, entries
        if entries is None or store is not source:  # the first read, or the store was reopened
            source = store
            entries = client.told(store, workflow, after=after)
            thread.close_with_store(entries)
        return await anext(entries, None)

    # If the caller stops early, the event loop closes the generator when it is collected.
    while (entry := read(read_next, waits=True)) is not None:
        after = entry.number
        yield entry


def refuse_to_wait_for_stream(
    read: ReadFromStore, workflow: str, after: int
) -> Iterator[Published[object]]:
    """Yields the entries that a stream already has, and then raises `Misconfigured`."""

    def read_page(store: Store) -> Awaitable[Sequence[Published[object]]]:
        # Every store that has a write lock also supports streams.
        streams = cast("Streams", store.checkpointer)
        return streams.published(workflow, after=after)

    while entries := read(read_page):
        yield from entries
        after = entries[-1].number
    raise Misconfigured(
        f"told() would wait forever for workflow {workflow!r}, because your own open "
        "transaction holds the store's write lock: read the stream after the commit"
    )
