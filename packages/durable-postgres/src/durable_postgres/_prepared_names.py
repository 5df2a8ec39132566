"""Knows which of the store's statements are prepared on a connection.

After a rollback, a DROP or an ALTER, psycopg sends DEALLOCATE ALL if it has prepared any statement
itself. To use a dropped statement is an error in the server's log, and so is preparing one twice.
The driver has no hook for that command, but takes it from a queue, which is replaced here.
Tests: `test_server_log.py`.
"""

# pyright: reportPrivateUsage=false

from collections import deque
from collections.abc import Iterable

from durable_postgres._driver import Connection


class _Deallocations(deque[bytes | None]):
    """psycopg's queue of statements to deallocate. `None` means all, so it also clears `ours`."""

    def __init__(self, queued: Iterable[bytes | None]) -> None:
        super().__init__(queued)
        self.ours: set[bytes] = set()

    def popleft(self) -> bytes | None:
        name = super().popleft()
        if name is None:
            self.ours.clear()
        return name


def prepared_names(connection: Connection) -> set[bytes]:
    """Returns the names of the store's prepared statements on a connection.

    The caller adds to the set. It is emptied when the driver sends DEALLOCATE ALL.
    """
    manager = connection._prepared
    if not isinstance(manager._to_flush, _Deallocations):
        manager._to_flush = _Deallocations(manager._to_flush)
    return manager._to_flush.ours
