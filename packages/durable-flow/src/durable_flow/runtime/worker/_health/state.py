"""Whether the command is alive and ready."""

import time

_MAX_SILENCE = 30.0  # seconds for which an event loop may be blocked


class Health:
    """The state behind the probes. The main thread updates it, and the server's thread reads it.

    Before the first report, as during the import, the command is alive and not ready.
    """

    def __init__(self) -> None:
        self._turned_at: float | None = None
        self._is_serving = False

    def report(self, turned_at: float, *, is_serving: bool) -> None:
        """Notes that every event loop was responsive at `turned_at` (`time.monotonic`) or later."""
        self._turned_at = turned_at
        self._is_serving = is_serving

    @property
    def is_alive(self) -> bool:
        """Whether no loop has been silent for too long."""
        return self._turned_at is None or time.monotonic() - self._turned_at < _MAX_SILENCE

    @property
    def is_ready(self) -> bool:
        """Whether the command is alive, and takes work."""
        return self._is_serving and self.is_alive
