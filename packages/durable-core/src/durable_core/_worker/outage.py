"""Notices when the store stops answering, and when it is back."""

import time
from datetime import timedelta

from durable_core._backoff import while_store_is_away
from durable_core._failure_report import reason_of
from durable_core.events import Observer, StoreBack, StoreLost, log, notify


class Outage:
    """Tracks whether the store answers, separately for `begin` and `renew`."""

    def __init__(self, lease: timedelta, observer: Observer | None) -> None:
        self._retry, self._lease, self._observer = (
            while_store_is_away(lease),
            lease.total_seconds(),
            observer,
        )
        self._failing: dict[str, int] = {}
        self._began = self._ended = float("-inf")

    @property
    def is_recent(self) -> bool:
        """Whether the store was unreachable so recently that workflows may have lapsed because of
        that.
        """
        return bool(self._failing) or time.monotonic() - self._ended < 2 * self._lease

    def lost(self, asked: str, error: Exception) -> float:
        """Notes that a call failed, and returns after how many seconds to ask again."""
        if not self._failing:
            self._began = time.monotonic()
            reason = reason_of(error)
            log.warning(
                "the store does not answer (%s): %s; the worker keeps trying", asked, reason
            )
            notify(self._observer, StoreLost(reason))
        self._failing[asked] = self._failing.get(asked, 0) + 1
        return self.delay(self._failing[asked])

    def answered(self, asked: str) -> None:
        """Notes that a call was answered."""
        if self._failing.pop(asked, None) is not None and not self._failing:
            self._ended = time.monotonic()
            log.warning(
                "the store answers again, %.1f s after the first error", self._ended - self._began
            )
            notify(self._observer, StoreBack())

    def delay(self, failures: int) -> float:
        """Returns how many seconds to wait after so many failures in a row."""
        return self._retry.delay(failures).total_seconds()
