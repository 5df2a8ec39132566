"""Detects the commits of other processes without querying the database."""

import os
import time

POLL = 0.02  # seconds between two checks of the file
_PAUSES = (0.02, 0.06, 0.18, 0.54)  # seconds between the queries that follow a change
_RECENT = 1_500_000_000
_AT_LEAST_EVERY = 5.0


class LogWatcher:
    """Watches the write-ahead log, to decide when to query the database again.

    The log changes before the commit can be seen (by as long as the sync takes), and two changes
    within one tick of the file system's clock look like one: so after each change it requests a few
    more queries, with backoff.
    """

    def __init__(self, path: str) -> None:
        self._path, self._log = path, path + "-wal"
        self._state: tuple[int, int, int] | None = None
        self._pauses: list[float] = []
        self._next_poll = self._next_dead = 0.0

    def __repr__(self) -> str:
        return f"<LogWatcher {self._log!r}>"

    def begin(self) -> None:
        """Saves the log's state before a query, so that any later change is detected."""
        self._state = self._stat()
        self._schedule_next_poll(
            changed=self._state is not None and time.time_ns() - self._state[0] < _RECENT
        )

    def should_query(self) -> bool:
        """Returns whether to query the database now."""
        state = self._stat()
        changed, self._state = state != self._state, state
        if not changed and time.monotonic() < self._next_poll:
            return False
        self._schedule_next_poll(changed=changed)
        return True

    def should_check_processes(self) -> bool:
        """Returns whether it is time to check for dead processes.

        It needs a timer: a process that dies changes no file.
        """
        now = time.monotonic()
        if now < self._next_dead:
            return False
        self._next_dead = now + _AT_LEAST_EVERY / 2
        return True

    def _schedule_next_poll(self, *, changed: bool) -> None:
        if changed:
            self._pauses = list(_PAUSES)
        self._next_poll = time.monotonic() + (
            self._pauses.pop(0) if self._pauses else _AT_LEAST_EVERY
        )

    def _stat(self) -> tuple[int, int, int] | None:
        for path in (self._log, self._path):
            try:
                found = os.stat(path)
            except OSError:
                continue
            return found.st_mtime_ns, found.st_size, found.st_ino
        return None
