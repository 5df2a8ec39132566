"""Keeps an async store open on a thread of its own, for blocking callers in any other thread.

[RUN-CLIENT-FORK] No open store crosses a `fork`. Before it, writes in flight end, reads
    are interrupted, and the store is closed. Afterwards each process opens its own at first use,
    and the parent repeats those reads. If a write outlasts the wait, the child leaves that store
    untouched, and refuses to open the same SQLite file.
[RUN-CLIENT-EXIT] The store is closed when the process exits. That waits for a bounded time.
"""

import asyncio
import atexit
import os
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import TypeAlias, TypeVar
from weakref import WeakSet

import durable_core
from durable_core import Store
from durable_core.errors import DurableError, Misconfigured
from durable_core.events import log
from durable_core.urls import normalize

T = TypeVar("T")
Url: TypeAlias = str | os.PathLike[str]

_PATIENCE = 10.0  # seconds for the writes in flight to end, and for the store to close


class _Interrupted(Exception):
    """The store was closed during a read."""


class _Session:
    """One opening of the store: its thread, its event loop and the calls in flight."""

    def __init__(self, url: str, options: Mapping[str, object]) -> None:
        self.url = url
        self.opened: Future[Store] = Future()
        self.generators: WeakSet[AsyncGenerator[object]] = WeakSet()  # closed before the store
        self.is_repeatable = False  # whether the reads that its end interrupts are to be repeated
        self.is_open = True
        self._options = options
        self._loop = asyncio.new_event_loop()
        self._closing = asyncio.Event()
        self._calls: dict[asyncio.Task[None], bool] = {}  # whether each only reads
        self._thread = threading.Thread(target=self._run, name="durable client", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                runner.run(self._serve())
        except BaseException as error:
            if self.opened.done():
                log.warning("the store of a blocking client did not close cleanly: %r", error)
            else:
                self.opened.set_exception(error)
        self.is_open = False

    async def _serve(self) -> None:
        async with durable_core.open(self.url, **self._options) as store:
            self.opened.set_result(store)
            await self._closing.wait()
            for task, only_reads in self._calls.items():
                if only_reads:
                    task.cancel()
            if self._calls:
                await asyncio.wait(self._calls)
            for generator in list(self.generators):
                await generator.aclose()

    def submit(self, function: Callable[[Store], Awaitable[T]], only_reads: bool) -> Future[T]:
        """Begins a call. Cancelling the future cancels a read; a write runs to completion."""
        future: Future[T] = Future()

        async def call() -> None:
            try:
                value = await function(self.opened.result())
            except asyncio.CancelledError:
                raise
            except BaseException as error:
                _settle(future.set_exception, error)
            else:
                _settle(future.set_result, value)

        def end(task: asyncio.Task[None]) -> None:
            del self._calls[task]
            if task.cancelled():
                _settle(future.set_exception, _Interrupted())

        def begin() -> None:
            task = self._loop.create_task(call())
            self._calls[task] = only_reads
            task.add_done_callback(end)
            if only_reads:
                future.add_done_callback(partial(self._pass_cancellation, task))

        self._loop.call_soon_threadsafe(begin)
        return future

    def _pass_cancellation(self, task: asyncio.Task[None], future: Future[T]) -> None:
        if future.cancelled():
            self._soon(task.cancel)

    def _soon(self, callback: Callable[[], object]) -> None:
        with suppress(RuntimeError):  # the event loop is closed already
            self._loop.call_soon_threadsafe(callback)

    def close(self) -> bool:
        """Closes the store, and returns whether that has ended in time."""
        self._soon(self._closing.set)
        self._thread.join(_PATIENCE)
        if self.is_open:
            log.warning("a blocking client has not closed its store within %.0f s", _PATIENCE)
        return not self.is_open


def _settle(set_outcome: Callable[[T], None], outcome: T) -> None:
    with suppress(InvalidStateError):  # the caller has given up
        set_outcome(outcome)


class StoreThread:
    """Opens a store at first use, and again after `close` or a fork."""

    def __init__(self, url: Url | Callable[[], Url], options: Mapping[str, object]) -> None:
        self._url = url
        self._options = options
        self._session: _Session | None = None
        self._is_closed_at_exit = False
        self._unclosed: list[_Session] = []  # those that did not close in time
        self._inherited: list[_Session] = []  # kept, or their finalizers would use the parent's
        # Held to change the session and to begin a call, and during a fork. Never during a call.
        self._lock = threading.RLock()
        with _fork_lock:
            _instances.add(self)

    @property
    def store(self) -> Store:
        """The open store. Its coroutines belong to the thread's event loop."""
        return self._open().opened.result()

    def call(self, function: Callable[[Store], Awaitable[T]], *, only_reads: bool = False) -> T:
        """Runs `function(store)` and waits for it. One that only reads may be called again."""
        refuse_event_loop()
        while True:
            session = self._open()
            with self._lock:
                if self._session is not session:
                    continue  # it was closed meanwhile
                future = session.submit(function, only_reads)
            try:
                return future.result()
            except _Interrupted:
                if not (only_reads and session.is_repeatable):
                    raise DurableError("the blocking client was closed during this call") from None
            finally:
                future.cancel()  # as after Ctrl+C

    def close_with_store(self, generator: AsyncGenerator[object]) -> None:
        """Has a generator that a call has made closed before the store is."""
        if (session := self._session) is not None:
            session.generators.add(generator)

    def _open(self) -> _Session:
        """Returns a session whose store was opened. Concurrent callers share one attempt."""
        with self._lock:
            if self._session is None:
                url = normalize(self._url() if callable(self._url) else self._url)
                self._check_not_inherited(url)
                self._session = _Session(url, self._options)
            session = self._session
            if self._is_closed_at_exit:
                return session
        error = session.opened.exception()
        with self._lock:
            if self._session is session and error is not None:
                self._session = None
            elif self._session is session and not self._is_closed_at_exit:
                # Only now: handlers run in reverse order, and the store may have its own.
                atexit.register(self.close)
                self._is_closed_at_exit = True
        if error is not None:
            raise error
        return session

    def _check_not_inherited(self, url: str) -> None:
        if url.startswith("sqlite") and any(session.url == url for session in self._inherited):
            raise DurableError(
                "this process was forked during a write to the SQLite store, and could corrupt the "
                "file: fork when no call is in flight, or start processes with `spawn`"
            )

    def close(self, *, repeat_reads: bool = False) -> None:
        """Lets the writes in flight end, interrupts the reads, and closes the store."""
        with self._lock:
            session = self._session
            if session is None:
                return
            session.is_repeatable = repeat_reads
            if not session.close():
                self._unclosed.append(session)
            self._session = None
            self._is_closed_at_exit = False
            atexit.unregister(self.close)

    def before_fork(self) -> None:
        """Closes the store, and lets no call begin until one of the `after_fork` methods."""
        self._lock.acquire()
        self.close(repeat_reads=True)

    def after_fork_in_parent(self) -> None:
        """Lets calls begin again."""
        self._lock.release()

    def after_fork_in_child(self) -> None:
        """Lets calls begin again, without anything that the parent has open."""
        self._lock = threading.RLock()
        self._inherited += [session for session in self._unclosed if session.is_open]
        self._unclosed.clear()


def refuse_event_loop() -> None:
    """Refuses a blocking call that would block an event loop."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise Misconfigured(
        "a blocking client was called in a running event loop, which it would block: write `await "
        "asyncio.to_thread(client.start, ...)`, or use the async functions of durable_core"
    )


_instances: WeakSet[StoreThread] = WeakSet()
_forking: list[StoreThread] = []
_fork_lock = threading.RLock()


def _before_fork() -> None:
    _fork_lock.acquire()
    for instance in list(_instances):
        _forking.append(instance)
        instance.before_fork()


def _after_fork_in_parent() -> None:
    while _forking:
        _forking.pop().after_fork_in_parent()
    _fork_lock.release()


def _after_fork_in_child() -> None:
    while _forking:
        _forking.pop().after_fork_in_child()
    _fork_lock.release()


if hasattr(os, "register_at_fork"):
    # Its fork handler takes a lock that closing a store needs, and later handlers run first.
    import_module("concurrent.futures.thread")
    os.register_at_fork(
        before=_before_fork,
        after_in_parent=_after_fork_in_parent,
        after_in_child=_after_fork_in_child,
    )
