"""Notices when the store becomes unavailable, and when the store is back. [RUN-WORK]"""

import math
import time
from datetime import timedelta
from typing import Literal, TypeAlias

from durable_core._engine.failure_report import reason_of
from durable_core._engine.retry import while_store_is_away
from durable_core.events import Observer, StoreBack, StoreLost, log, notify

StoreCall: TypeAlias = Literal["begin", "renew"]


class Outage:
    """Tracks whether the store is available, separately for `begin` and `renew`."""

    def __init__(self, lease: timedelta, observer: Observer | None) -> None:
        self._backoff = while_store_is_away(lease)
        self._lease = lease.total_seconds()
        self._observer = observer
        self._failures: dict[StoreCall, int] = {}  # in a row
        self._began = -math.inf
        self._ended = -math.inf

    @property
    def is_recent(self) -> bool:
        """Whether leases may have expired lately because the store was unavailable."""
        return bool(self._failures) or time.monotonic() - self._ended < 2 * self._lease

    def note_failure(self, call: StoreCall, error: Exception) -> float:
        """Notes that a call failed, and returns after how many seconds to repeat the call."""
        if not self._failures:
            self._began = time.monotonic()
            reason = reason_of(error)
            log.warning("the store does not answer (%s): %s; the worker keeps trying", call, reason)
            notify(self._observer, StoreLost(reason))
        self._failures[call] = self._failures.get(call, 0) + 1
        return self.delay(self._failures[call])

    def note_success(self, call: StoreCall) -> None:
        """Notes that a call succeeded. The outage is over when no kind of call fails."""
        was_failing = self._failures.pop(call, None) is not None
        if was_failing and not self._failures:
            self._ended = time.monotonic()
            duration = self._ended - self._began
            log.warning("the store answers again, %.1f s after the first error", duration)
            notify(self._observer, StoreBack())

    def delay(self, failures: int) -> float:
        """Returns how many seconds to wait after so many failures in a row."""
        return self._backoff.delay(failures).total_seconds()
