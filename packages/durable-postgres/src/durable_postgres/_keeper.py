"""Steers the next wakeup of a cached workflow to the worker that has it cached, its *keeper*.

See `migrations/0013_keepers.sql`.
"""

import time
from contextlib import suppress
from datetime import timedelta
from weakref import WeakKeyDictionary

from durable_core.contract import Pass
from durable_postgres import _sql
from durable_postgres._coding import span
from durable_postgres._connection import Connections
from durable_postgres._notifications import Notifier

KEEPERS_ADDED_IN = 13  # the migration that adds keepers
# Seconds between polls while this worker has cached workflows and cannot be notified. That is well
# within the time for which other workers leave a wakeup to it.
_POLL = 0.1


class Keeper:
    """Remembers what `prefer` has asked for, and withdraws those preferences when it stops."""

    def __init__(self, connections: Connections, notifier: Notifier, queue: str) -> None:
        self._connections, self._notifier, self._queue = connections, notifier, queue
        self.name: str = notifier.address(queue)
        self._periods: WeakKeyDictionary[Pass, timedelta] = WeakKeyDictionary()
        self._until = 0.0  # when the last preference expires, by `time.monotonic`

    def __repr__(self) -> str:
        return f"<Keeper {self.name}>"

    @property
    def is_supported(self) -> bool:
        """Whether the schema can store preferences.

        In the Citus layout it cannot, because a pause would write on two nodes.
        """
        layout = self._connections.layout
        is_plain = layout is not None and not layout.is_distributed
        return is_plain and self._connections.version >= KEEPERS_ADDED_IN

    @property
    def next_poll(self) -> float | None:
        """The seconds until the next poll for wakeups left to this worker. [AFF-FIRST]"""
        return _POLL if not self._notifier.is_listening and self._has_hints else None

    @property
    def _has_hints(self) -> bool:
        return time.monotonic() < self._until

    def prefer(self, holder: Pass, period: timedelta) -> None:
        """Notes a preference for the end of a turn."""
        if self.is_supported:
            self._periods[holder] = period

    def hint(self, holder: Pass) -> tuple[object, ...]:
        """Returns the parameters that `_sql.END_CACHED` adds for a turn, or none."""
        period = self._periods.pop(holder, None) if self._periods else None
        if period is None:
            return ()
        self._until = max(self._until, time.monotonic() + period.total_seconds())
        return self.name, span(period)

    def stop(self) -> None:
        """Leaves all wakeups to others. [AFF-ABSENT]"""
        self._periods.clear()
        if self._has_hints:
            self._until = 0.0
            _ = self._connections.spawn(self._step_aside())

    async def _step_aside(self) -> None:
        # After a failure, other workers merely wait a little before they take the next wakeup.
        with suppress(Exception):
            await self._connections.call(_sql.STOP_KEEPING, (self._queue, self.name), patience=0)
