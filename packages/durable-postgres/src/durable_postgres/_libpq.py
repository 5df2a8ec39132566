"""Waits for the reply to what was sent with `psycopg.pq`, the driver's thin layer over libpq.

Why not a cursor: it costs as much as the server needs for a record. So the statements that every
workflow waits for go without one.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress

from psycopg import OperationalError, errors
from psycopg.pq import ExecStatus
from psycopg.pq.abc import PGconn, PGresult

_LATE = 0.1  # seconds by which a timer must be late to show that the event loop was blocked
_GRACE = 1.0
_MOST_GRACES = 3


class Watchdog:
    """Calls `when_silent` after so many seconds, unless the event loop is to blame for the wait.

    A blocked loop has neither sent a statement nor read its reply, and gets a little time for that.
    """

    def __init__(self, seconds: float, when_silent: Callable[[], object]) -> None:
        self._loop = asyncio.get_running_loop()
        self._when_silent = when_silent
        self._graces_left = _MOST_GRACES
        self._deadline = self._loop.time() + seconds
        self._timer = self._loop.call_at(self._deadline, self._expire)

    def when(self) -> float:
        """Returns the deadline, by the clock of the loop."""
        return self._deadline

    def cancel(self) -> None:
        """Ends the watch."""
        self._timer.cancel()

    def _expire(self) -> None:
        if self._graces_left and self._loop.time() - self._deadline > _LATE:
            self._graces_left -= 1
            self._deadline = self._loop.time() + _GRACE
            self._timer = self._loop.call_at(self._deadline, self._expire)
        else:
            self._when_silent()


class Answers:
    """Reads the replies of one connection.

    It keeps watching the socket between replies, so call `stop` before anything else uses the
    connection. `when_silent` is called when a reply takes longer than `patience` seconds, and has
    to disconnect.
    """

    def __init__(self, wire: PGconn, patience: float, when_silent: Callable[[], object]) -> None:
        self._wire, self._patience, self._when_silent = wire, patience, when_silent
        self._loop, self._socket = asyncio.get_running_loop(), wire.socket
        self._timer: asyncio.TimerHandle | None = None  # set while the socket is watched
        self._done: asyncio.Future[None] | None = None
        self._results: list[PGresult] = []
        self._is_sending = False
        # How often the deadline may still be extended because the event loop was blocked.
        self._graces_left = _MOST_GRACES
        self.deadline: float = math.inf

    async def next(self) -> bytes | None:
        """Returns the first value of the last statement that was sent: see `result`."""
        result = await self.result()
        return result.get_value(0, 0) if result.ntuples else None

    async def result(self) -> PGresult:
        """Returns the result of the last statement that was sent.

        After a cancellation the statement keeps running.

        Raises: the driver's errors.
        """
        self._done, self.deadline = self._loop.create_future(), self._loop.time() + self._patience
        self._graces_left = _MOST_GRACES
        try:
            if self._timer is None:
                self._loop.add_reader(self._socket, self._advance)
                self._timer = self._loop.call_at(self.deadline, self._check_deadline)
            if self._wire.flush():
                self._is_sending = True
                self._loop.add_writer(self._socket, self._advance)
            await self._done
            result, self._results = self._results[-1], []
            if result.status == ExecStatus.FATAL_ERROR:
                raise errors.error_from_result(result)
            self.deadline = math.inf
            return result
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        """Stops listening. A caller that still waits gets an error."""
        if self._done is not None and not self._done.done():
            self._done.set_exception(
                OperationalError("the connection was closed before the reply arrived")
            )
            self._done.exception()  # so that asyncio logs nothing when nobody waits
        self._stop_sending()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._loop.remove_reader(self._socket)

    def _stop_sending(self) -> None:
        if self._is_sending:
            self._is_sending = False
            with suppress(OSError):  # the socket is closed
                self._loop.remove_writer(self._socket)

    def _advance(self) -> None:
        if self._done is None or self._done.done():
            # unsolicited data: usually the server has disconnected, which the next call detects
            return self.stop()
        try:
            if self._is_sending and not self._wire.flush():
                self._stop_sending()
            self._wire.consume_input()
            while not self._wire.is_busy():
                if (result := self._wire.get_result()) is None:
                    return self._done.set_result(None)
                self._results.append(result)
            self._listen_anew()
        except Exception as error:
            # Prefer the server's own error, which says why it disconnected.
            failures = [
                result for result in self._results if result.status == ExecStatus.FATAL_ERROR
            ]
            self._done.set_exception(errors.error_from_result(failures[0]) if failures else error)
            # Stop watching immediately: libpq has closed the socket, and the next socket that is
            # opened may get the same descriptor.
            self.stop()

    def _listen_anew(self) -> None:
        """Registers the socket again.

        uvloop reports a reset only once, and libpq may have read only the last message then.
        """
        self._loop.remove_reader(self._socket)
        if self._is_sending:
            self._loop.remove_writer(self._socket)
            self._loop.add_writer(self._socket, self._advance)
        self._loop.add_reader(self._socket, self._advance)

    def _check_deadline(self) -> None:
        """Calls `when_silent` if a reply is overdue, or else sets the timer for its deadline.

        One timer serves many statements, because setting one for each is too slow.
        """
        if self._done is None or self._done.done():
            self.stop()
        elif self._loop.time() < self.deadline:
            self._timer = self._loop.call_at(self.deadline, self._check_deadline)
        elif self._graces_left and self._loop.time() - self.deadline > _LATE:
            self._graces_left -= 1
            self.deadline = self._loop.time() + _GRACE
            self._timer = self._loop.call_at(self.deadline, self._check_deadline)
        else:
            self._when_silent()
            self._advance()
