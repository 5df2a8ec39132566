"""Closes or renews the connections and threads of well-known libraries that ignore a fork.

Only idle connections are closed, and only those that their library opens again at the next use. The
objects have no static types, because none of these libraries is a dependency.
"""

import logging
import queue
import selectors
import sys
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any  # noqa: TID251 # see above

from durable_flow.runtime.worker._preload.heap import find_instances
from durable_flow.runtime.worker._preload.threads import package_of

_FILES = ("io:TextIOWrapper", "io:BufferedWriter", "io:BufferedRandom")
_TELEMETRY_PROVIDERS = (
    "opentelemetry.sdk.trace:TracerProvider",
    "opentelemetry.sdk.metrics:MeterProvider",
    "opentelemetry.sdk.logs:LoggerProvider",
    "opentelemetry.sdk._logs:LoggerProvider",
)


def _close_store(store_thread: Any) -> None:
    store_thread.close(repeat_reads=True)


def _dispose_engine(engine: Any) -> None:
    is_in_memory = engine.name == "sqlite" and (
        ":memory:" in (engine.url.database or ":memory:")
        or engine.url.query.get("mode") == "memory"
    )
    # Only its own event loop can close an async connection.
    if not is_in_memory and not engine.dialect.is_async:
        engine.dispose()


def _close_idle_of_urllib3(pool: Any) -> None:
    if (idle := pool.pool) is not None:
        with idle.mutex:
            for connection in filter(None, idle.queue):
                connection.close()


def _close_idle_of_httpcore(pool: Any) -> None:
    for connection in pool.connections:
        if connection.is_idle():
            connection.close()


def _disconnect_log_handler(handler: Any) -> None:
    attribute = "sock" if hasattr(handler, "sock") else "socket"  # `SysLogHandler` has `socket`
    with handler.lock:
        if (connection := getattr(handler, attribute, None)) is not None:
            setattr(handler, attribute, None)
            connection.close()


_CLOSERS: dict[Callable[[Any], None], tuple[str, ...]] = {
    _close_store: ("durable_flow._bridge.store_thread:StoreThread",),
    _dispose_engine: ("sqlalchemy.engine:Engine",),
    _close_idle_of_urllib3: ("urllib3:HTTPConnectionPool",),  # used by requests and boto3
    # httpx uses these pools.
    _close_idle_of_httpcore: ("httpcore:ConnectionPool", "httpcore2:ConnectionPool"),
    _disconnect_log_handler: ("logging.handlers:SocketHandler", "logging.handlers:SysLogHandler"),
}


def _renew_executor(executor: Any) -> None:
    executor._threads = set()
    executor._idle_semaphore = threading.Semaphore(0)
    executor._work_queue = queue.SimpleQueue()


def _renew_sentry_queue(worker: Any) -> None:
    """Replaces Sentry's queue, or the fork would send the supervisor's events again."""
    worker._queue = type(worker._queue)(worker._queue.maxsize)


def _renew_event_loop(loop: Any) -> None:
    """Gives an event loop its own selector and self-pipe.

    If the forks shared them, one process would get the events of another.
    """
    if not loop.is_closed():
        for shared in (loop._selector, loop._ssock, loop._csock):
            shared.close()
        loop._selector = selectors.DefaultSelector()
        loop._make_self_pipe()


def _disconnect_redis(connection: Any) -> None:
    """Drops an inherited Redis connection.

    A pool notices a fork by itself, but a `PubSub` or a client with a single connection does not.
    """
    connection.disconnect()


_RENEWERS: dict[Callable[[Any], None], tuple[str, ...]] = {
    _renew_executor: ("concurrent.futures.thread:ThreadPoolExecutor",),
    _renew_sentry_queue: ("sentry_sdk.worker:BackgroundWorker",),
    _renew_event_loop: ("asyncio.selector_events:BaseSelectorEventLoop",),
    _disconnect_redis: (
        "redis.connection:AbstractConnection",
        "valkey.connection:AbstractConnection",
    ),
}


def _keep_listening(listener: Any) -> None:
    """Keeps `QueueListener.stop` in a fork from ending the supervisor's listener thread.

    `stop` puts a sentinel into the queue, which the processes share.
    """
    inherited = listener._thread
    enqueue_sentinel = listener.enqueue_sentinel

    def end_own_thread() -> None:
        if listener._thread not in (inherited, None):
            enqueue_sentinel()

    listener.enqueue_sentinel = end_own_thread


class Libraries:
    """The clients, executors and log handlers of well-known libraries that the import has made."""

    def __init__(self) -> None:
        self._clients = {close: find_instances(*names) for close, names in _CLOSERS.items()}
        self._files = find_instances(*_FILES)
        self._renewable = {renew: find_instances(*names) for renew, names in _RENEWERS.items()}
        self._queue_handlers = find_instances("logging.handlers:QueueHandler")
        self._listeners = [
            one for one in find_instances("logging.handlers:QueueListener") if one._thread
        ]
        self._providers = find_instances(*_TELEMETRY_PROVIDERS)

    def is_renewed(self, thread: threading.Thread) -> bool:
        """Returns whether a fork can do without this thread, or starts its own in its place."""
        return (
            package_of(thread) in ("sentry_sdk", "multiprocessing")
            or any(thread in executor._threads for executor in self._renewable[_renew_executor])
            or any(thread is listener._thread for listener in self._listeners)
        )

    def prepare_for_fork(self) -> None:
        """Closes idle connections, and empties the buffers that each fork would write again."""
        for close, clients in self._clients.items():
            for client in clients:
                # A connection that stays open is reported later, by the check that refuses the
                # fork.
                with suppress(Exception):
                    close(client)
        _flush(self._files)

    def renew_in_fork(self) -> None:
        """Replaces the threads that the fork lacks, their queues, and what it would share."""
        for renew, found in self._renewable.items():
            for one in found:
                renew(one)
        for listener in self._listeners:
            if isinstance(listener.queue, queue.Queue | queue.SimpleQueue):
                self._restart(listener)
            else:
                _keep_listening(listener)
        if numpy_random := sys.modules.get("numpy.random"):
            numpy_random.seed()  # reseed, as Python itself does for `random` in a fork

    def _restart(self, listener: Any) -> None:
        records = queue.Queue[logging.LogRecord](getattr(listener.queue, "maxsize", 0))
        for handler in self._queue_handlers:
            if handler.queue is listener.queue:
                handler.queue = records
        listener.queue = records
        listener._thread = None
        listener.start()

    def flush_reports(self, has_exit_handler: Callable[[object], bool]) -> None:
        """Flushes queued logs, Sentry's events and telemetry when a fork exits.

        The application's own exit handler may do that, but then runs only in the supervisor.
        """
        for listener in self._listeners:
            if listener._thread and not has_exit_handler(listener):
                listener.stop()
        if sentry := sys.modules.get("sentry_sdk"):
            sentry.flush()
        for provider in self._providers:
            if not has_exit_handler(provider):
                provider.force_flush()

    def flush_files(self) -> None:
        """Flushes all open files, as the end of an interpreter does."""
        _flush([*self._files, *find_instances(*_FILES)])


def _flush(files: Iterable[Any]) -> None:
    for file in files:
        with suppress(OSError, ValueError):  # the file is closed
            if file.writable():
                file.flush()
