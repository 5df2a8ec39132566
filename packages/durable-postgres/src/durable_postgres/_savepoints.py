"""Keeps the application's transaction usable when a joined call fails.

An error aborts a transaction, and Postgres answers its COMMIT with a rollback and no error. An ORM
that has not seen the error would report success.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext, suppress

from durable_core.backend.drivers import abandon
from durable_postgres._borrowed import Borrowed, sqlstate_of
from durable_postgres._connection import ANSWER

ABORTED = "25P02"  # the SQLSTATE of each statement after an error

# By the id of an async connection: its lock, and the number of calls that hold or await it.
_locks: dict[int, tuple[asyncio.Lock, int]] = {}


async def in_savepoint[T](
    connection: object, borrowed: Borrowed, work: Callable[[], Awaitable[T]]
) -> T:
    """Awaits `work`, and undoes it if it raises or is cancelled.

    If that is impossible, the connection is closed, so that the application's commit fails.
    """
    savepoint = _Savepoint(connection, borrowed)
    async with _alone(borrowed) if borrowed.is_async else nullcontext():
        try:
            await _uninterrupted(borrowed, savepoint.begin)
            result = await work()
            await _uninterrupted(borrowed, savepoint.release)
        except BaseException:
            await _uninterrupted(borrowed, savepoint.undo)
            raise
        return result


class _Savepoint:
    def __init__(self, connection: object, borrowed: Borrowed) -> None:
        self._connection = connection
        self._borrowed = borrowed
        self._is_open = False

    async def begin(self) -> None:
        try:
            await self._borrowed.execute("SAVEPOINT durable_joined")
        except Exception as error:
            # Without a SQLSTATE the driver has refused, and with `ABORTED` the application had
            # already aborted its transaction. Any other error has aborted it just now, unseen by
            # the application.
            if sqlstate_of(error) not in (None, ABORTED):
                await self._disconnect()
            raise
        self._is_open = True

    async def release(self) -> None:
        await self._borrowed.execute("RELEASE durable_joined")
        self._is_open = False

    async def undo(self) -> None:
        try:
            if self._is_open:
                with suppress(Exception):  # the caller raises the original error
                    await self._borrowed.execute("ROLLBACK TO durable_joined")
                    await self.release()
        finally:
            if self._is_open:
                await self._disconnect()

    async def _disconnect(self) -> None:
        with suppress(Exception):  # it may be closed already
            self._borrowed.close()
            await abandon(self._connection)


@asynccontextmanager
async def _alone(borrowed: Borrowed) -> AsyncGenerator[None]:
    """Runs the calls on one connection in turn, or the rollback of one would undo another."""
    key = id(borrowed.driver)
    lock, users = _locks.get(key) or (asyncio.Lock(), 0)
    _locks[key] = lock, users + 1
    try:
        async with lock:
            yield
    finally:
        _, users = _locks.pop(key)
        if users > 1:
            _locks[key] = lock, users - 1


async def _uninterrupted(borrowed: Borrowed, work: Callable[[], Awaitable[None]]) -> None:
    """Awaits statements that wait for no lock, and raises a cancellation only afterwards."""
    if not borrowed.is_async:
        await work()
        return
    task = asyncio.ensure_future(work())
    cancelled: asyncio.CancelledError | None = None
    timer: asyncio.TimerHandle | None = None
    while not task.done():
        try:
            await asyncio.wait((task,))
        except asyncio.CancelledError as error:
            cancelled = error
            timer = timer or task.get_loop().call_later(ANSWER, task.cancel)
    if timer is not None:
        timer.cancel()
    try:
        task.result()
    finally:
        if cancelled is not None:
            raise cancelled
