"""The open transaction that every operation gets, and the store's clock."""

import sqlite3
import sys
import time
from collections.abc import Callable
from datetime import datetime, timedelta
from functools import partial

from durable_core.backend.microseconds import moment
from durable_sqlite._process_lock import Alive

# A day, in microseconds. A stored time that is further ahead of the machine's clock is ignored.
LONGEST_RESUMED_LEAD = 86_400_000_000

# The real performance counter. freezegun's stands still and counts from 1970, which would move an
# open store's clock by decades. freezegun may have replaced the function before this import, and it
# does not patch one inside a `partial`.
_read_counter: Callable[[], int] = partial(
    getattr(sys.modules.get("freezegun.api"), "real_perf_counter_ns", time.perf_counter_ns)
)


class Clock:
    """The store's clock in microseconds: the machine's, made strictly increasing.

    Clauses: [ANY-CLOCK]

    When the machine's clock is set back, this one continues from where it was, a tenth slower than
    real time, until the machine's has caught up. So nothing that is due waits for that, and no two
    times are in the wrong order.
    """

    def __init__(self) -> None:
        # The last time, and the counter at that moment. One tuple, so that threads see a consistent
        # pair.
        self._last = (0, _read_counter())

    def __repr__(self) -> str:
        return f"<Clock at {self._last[0]}>"

    def read(self) -> int:
        """Returns the time."""
        last, then = self._last
        steady = _read_counter()
        continued = last + (steady - then) * 9 // 10_000
        now = clock()
        if now < continued:
            self._last = (continued, steady)
            return continued
        # Read the counter again: with `steady`, a stall between the two reads would be counted
        # twice.
        self._last = (now, _read_counter())
        return now

    def resume_from(self, last: int) -> None:
        """Continues from the last time stored in the file.

        It does not if that is more than a day ahead of the machine's clock.
        """
        if last < clock() + LONGEST_RESUMED_LEAD:
            self._last = (max(self._last[0], last), _read_counter())


class Changes:
    """What transactions did that somebody may be waiting for."""

    __slots__ = ("due", "ended", "left_to_keepers", "published")

    def __init__(self) -> None:
        self.due: set[str] = set()  # the queues in which a wakeup may be due, or due earlier
        # The queues in which a wakeup is left to the worker that has its workflow cached.
        self.left_to_keepers: set[str] = set()
        self.ended: set[str] = set()  # the workflows that finished or failed
        self.published: dict[str, int] = {}  # the last number of each stream that grew

    def __repr__(self) -> str:
        return f"<Changes due={self.due} ended={self.ended} published={self.published}>"

    def add(self, later: Changes) -> None:
        """Adds the changes of a later transaction."""
        self.due |= later.due
        self.left_to_keepers |= later.left_to_keepers
        self.ended |= later.ended
        self.published |= later.published


class Tx:
    """A transaction on one connection, with one cursor that all its statements share.

    `now` is the store's clock in microseconds. Operations note in `changes` whom to wake after the
    commit. `alive` says which processes have died.
    """

    def __init__(self, connection: sqlite3.Connection, clock: Clock, alive: Alive) -> None:
        cursor = connection.cursor()
        cursor.row_factory = None
        self.connection: sqlite3.Connection = connection
        self.execute: Callable[..., sqlite3.Cursor] = cursor.execute
        self.alive: Alive = alive
        self._clock = clock
        self.now: int = 0
        self.changes: Changes = Changes()

    def __repr__(self) -> str:
        return f"<Tx at {self.now}>"

    def tick(self) -> None:
        """Advances `now` to the store's clock, and by at least one microsecond."""
        self.now = max(self.now + 1, self._clock.read())


def clock() -> int:
    """Returns the machine's time in microseconds."""
    return time.time_ns() // 1_000


def moment_or_none(at: int | None) -> datetime | None:
    """Converts microseconds to a `datetime`, and keeps `None`."""
    return None if at is None else moment(at)


def duration(took: int | None) -> timedelta | None:
    """Converts microseconds to a `timedelta`, and keeps `None`."""
    return None if took is None else timedelta(microseconds=took)
