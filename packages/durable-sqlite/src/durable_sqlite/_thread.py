"""A thread that works on the file, so that the event loop never waits for a disk or a lock."""

import asyncio
import queue
import sqlite3
import threading
from collections.abc import Callable
from functools import partial

from durable_sqlite._database import Database


class FileThread:
    """Makes calls one after the other.

    It starts with the first of them, and closes the file when it ends.
    """

    def __init__(self, database: Database, name: str) -> None:
        self._database, self._name = database, name
        self._calls: queue.SimpleQueue[Callable[[], object] | None] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None

    def __repr__(self) -> str:
        return f"<FileThread {self._name!r}>"

    def call(self, call: Callable[[], object]) -> None:
        """Queues a call for the thread."""
        if self._thread is None:
            self._thread = threading.Thread(
                target=_run, args=(self._calls, self._database), name=self._name, daemon=True
            )
            self._thread.start()
        self._calls.put(call)

    def stop(self) -> None:
        """Tells the thread to end after the calls that are queued."""
        self._calls.put(None)

    async def caught_up(self) -> None:
        """Waits until the thread has made all calls that are queued."""
        done = asyncio.Event()
        self.call(partial(Handover(asyncio.get_running_loop(), is_awaited=False).give, done.set))
        await done.wait()

    async def end(self) -> None:
        """Lets the thread close the file and end, and waits for that."""
        thread, self._thread = self._thread, None
        if thread is not None:
            loop, closed = asyncio.get_running_loop(), asyncio.Event()
            self._calls.put(self._database.close)
            self._calls.put(partial(Handover(loop, is_awaited=False).give, closed.set))
            self.stop()
            await closed.wait()
            thread.join()  # immediate: the thread has nothing left to do


class Handover:
    """Brings one result from the thread to the event loop.

    To wake the event loop takes about as long as a commit that does not wait for the disk. So with
    `is_awaited` the loop waits for a moment, and is woken only if the result takes longer.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, *, is_awaited: bool) -> None:
        self._loop, self._is_awaited = loop, is_awaited
        # A lock and not a queue, because `SimpleQueue.get` may ignore its timeout after a signal.
        self._coming = threading.Lock()
        self._coming.acquire()
        # Decides the race: the thread takes this lock if its result comes in time, and the event
        # loop when it stops waiting.
        self._first = threading.Lock()

    def give(self, answer: Callable[[], None]) -> None:
        """Lets the event loop call `answer`. The thread calls this."""
        self._answer = answer
        if self._is_awaited and self._first.acquire(False):
            return self._coming.release()
        try:
            self._loop.call_soon_threadsafe(answer)
        except RuntimeError:
            # the loop is closed; the workflows that its callers took are redelivered when their
            # lease expires
            pass

    def wait(self, seconds: float) -> None:
        """Blocks the event loop for a limited time, and calls the answer if it comes by then."""
        if self._is_awaited:
            try:
                self._coming.acquire(True, seconds)
            finally:  # also when the handler of a signal raises
                if not self._first.acquire(False):
                    self._answer()


def _run(calls: queue.SimpleQueue[Callable[[], object] | None], database: Database) -> None:
    while (call := calls.get()) is not None:
        call()
        # Drop the reference to the store, so that an unused store can be garbage collected.
        del call
    database.close()


def copy_error(error: BaseException, path: str) -> BaseException:
    """Returns a copy of a SQLite error, with the path in its message.

    Each caller needs a copy, because an exception that is raised in two places gathers both
    tracebacks. Other errors are returned unchanged.
    """
    if not isinstance(error, sqlite3.Error) or not hasattr(error, "sqlite_errorcode"):
        return error
    text = str(error)
    other = type(error)(text if path in text else f"{text}: {path!r}")
    other.sqlite_errorcode, other.sqlite_errorname = error.sqlite_errorcode, error.sqlite_errorname
    other.__cause__ = error
    return other
