"""Notices when the store becomes unavailable, and when the store is back. [RUN-WORK]

[RUN-WORK-RESTART] A store's exception whose attribute `durable_needs_restart` is `True` says that
    the store cannot recover in this process. If asking for turns or a heartbeat raises one, the
    worker logs an error and emits `StoreLost` with `needs_restart`, both once. The worker command
    then ends its passes, and exits with an error. A worker inside an application goes on trying.
    No request of a pass, and no acknowledgement, is repeated after one.

Reason for RUN-WORK-RESTART: The command would stay idle forever, and its supervisor restarts it
only if it ends. An application has other work, and learns of it from the log or its health check.
"""

import math
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Literal

from durable_core.engines.failures import needs_restart, reason_of
from durable_core.engines.steps import while_store_is_away
from durable_flow.runtime.events import Observer, StoreBack, StoreLost, log, notify

type StoreCall = Literal["begin", "renew"]


class Outage:
    """Tracks whether the store is available, separately for `begin` and `renew`.

    `end_worker` is called with the first error from which the store cannot recover.
    """

    def __init__(
        self,
        lease: timedelta,
        observer: Observer | None,
        end_worker: Callable[[Exception], None] | None = None,
    ) -> None:
        self._end_worker = end_worker
        self._backoff = while_store_is_away(lease)
        self._lease = lease.total_seconds()
        self._observer = observer
        self._needs_restart = False
        self._failures: dict[StoreCall, int] = {}  # consecutive failures of each kind of call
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
        if needs_restart(error):
            self._report_restart(error)
        elif not self._failures:
            reason = reason_of(error)
            log.warning("the store does not answer (%s): %s; the worker keeps trying", call, reason)
            notify(self._observer, StoreLost(reason))
        self._failures[call] = self._failures.get(call, 0) + 1
        return self.delay(self._failures[call])

    def _report_restart(self, error: Exception) -> None:
        if self._needs_restart:
            return
        self._needs_restart = True
        notify(self._observer, StoreLost(reason_of(error), needs_restart=True))
        if self._end_worker is None:
            log.error("this worker runs nothing until its process is restarted: %s", error)
        else:
            self._end_worker(error)

    def note_success(self, call: StoreCall) -> None:
        """Notes that a call succeeded. The outage is over when no kind of call fails."""
        was_failing = self._failures.pop(call, None) is not None
        if was_failing and not self._failures:
            self._needs_restart = False
            self._ended = time.monotonic()
            duration = self._ended - self._began
            log.warning("the store answers again, %.1f s after the first error", duration)
            notify(self._observer, StoreBack())

    def delay(self, failures: int) -> float:
        """Returns how many seconds to wait after so many failures in a row."""
        return self._backoff.delay(failures).total_seconds()
