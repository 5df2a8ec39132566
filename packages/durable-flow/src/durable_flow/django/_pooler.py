"""Behind a pooler, opens the client's store before the first transaction begins.

Opening needs a connection. Inside a transaction opening would wait for one of the pooler's
connections, all of which the first requests or steps of the process may hold.
"""

import time
from collections.abc import Callable
from contextlib import closing

from django.db.backends.base.base import BaseDatabaseWrapper

from durable_flow.django._settings import configuration
from durable_flow.runtime.events import log

_AGAIN = 60.0  # seconds until the next try after a failure, as happens before `migrate`


class EarlyOpener:
    """A receiver of `connection_created`.

    Args:
        open_store: Opens the store, and costs nothing if already open.
    """

    def __init__(self, open_store: Callable[[], object]) -> None:
        self._open_store = open_store
        self._is_pooled: bool | None = None
        self._not_before = 0.0

    def __call__(self, connection: BaseDatabaseWrapper, **_: object) -> None:
        """Opens the store if behind a pooler. An error is left to the first call that needs it."""
        is_idle = connection.vendor == "postgresql" and connection.autocommit
        if not is_idle or self._is_pooled is False or time.monotonic() < self._not_before:
            return
        try:
            configured = configuration()
            if configured.url or connection.alias != configured.alias:
                return
            self._is_pooled = self._is_pooled or _is_pooled(connection)
            if self._is_pooled:
                self._open_store()
        except Exception as error:
            log.debug("the store could not be opened ahead of its first use: %r", error)
            self._not_before = time.monotonic() + _AGAIN


def _is_pooled(connection: BaseDatabaseWrapper) -> bool:
    """Detects a pooler: the backend's real process id differs from the one sent to the driver."""
    driver = connection.connection
    with closing(driver.cursor()) as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return bool(cursor.fetchone()[0] != driver.info.backend_pid)
