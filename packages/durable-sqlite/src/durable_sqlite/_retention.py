"""Deleting the workflows that finished longer ago than a retention period, and ended slots."""

import time
from datetime import timedelta

from durable_core.backend.microseconds import micros
from durable_core.keys import check_duration
from durable_sqlite import _records, _slots, _sql, _wakeups
from durable_sqlite._connection import SqliteConnection
from durable_sqlite._transaction import Tx

_PART = 200  # workflows that are deleted in one commit
_PARTS = 5  # commits in a row, after which the worker takes work before it deletes more
_MINUTE = timedelta(minutes=1)


class Retention:
    """Deletes expired workflows twice in a period or in a minute, whichever is shorter.

    Clauses: [DUR-RETENTION]
    """

    def __init__(self, connection: SqliteConnection, period: timedelta) -> None:
        check_duration(period, "retention")
        self._connection, self._period = connection, micros(period)
        self._interval = min(period, _MINUTE).total_seconds() / 2
        self._next = 0.0
        self._after = _slots.BEFORE_ALL

    def __repr__(self) -> str:
        return f"<Retention of {self._period} microseconds>"

    async def expire(self) -> float:
        """Deletes a few batches if that is due. Returns the monotonic time of the next call."""
        now = time.monotonic()
        if now >= self._next:
            self._next = now + self._interval
            for _ in range(_PARTS):
                if await self._delete_part():
                    break
            else:
                self._next = now
        return self._next

    async def _delete_part(self) -> bool:
        """Deletes some workflows, or else some slots. Returns whether those were the last."""
        if await self._connection.write(_expire, self._period) == _PART:
            return False
        after = await self._connection.write(_slots.sweep, self._after)
        self._after = after or _slots.BEFORE_ALL
        return after is None


def _expire(tx: Tx, period: int) -> int:
    rows: list[tuple[str]] = tx.execute(_sql.EXPIRED, (tx.now - period, _PART)).fetchall()
    for (workflow,) in rows:
        _wakeups.cancel_everywhere(tx, workflow)
        _records.discard(tx, workflow)
    return len(rows)
