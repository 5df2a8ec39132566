"""Lets a starting worker wait for its store, since an exit would only restart the container."""

import socket
import time
from collections.abc import Generator

from durable_core.frozen import contextmanager
from durable_flow.inputs._passwords import hide_passwords
from durable_flow.runtime.events import log
from durable_flow.worker._logging import enable_log
from durable_flow.worker._store import CannotOpen

_PAUSE = 1.0  # seconds between two attempts
# The drivers' exceptions that mean an outage, by name because the drivers are optional. psycopg's
# also covers a refused password, for which libpq has no other class.
_OF_OUTAGE = {
    "psycopg.OperationalError",
    "redis.exceptions.ClusterError",
    "redis.exceptions.ConnectionError",
    "redis.exceptions.RedisClusterException",
    "redis.exceptions.TimeoutError",
}
_OF_MISTAKE = {"redis.exceptions.AuthenticationError", "redis.exceptions.AuthorizationError"}


class StoreUnavailable(Exception):
    """The store cannot be opened now, and the worker is to try again."""


class StoreWait:
    """The attempts of one process to open its store."""

    def __init__(self, url: str | None, *, may_wait: bool) -> None:
        self._urls = [url] if url else []
        self._may_wait = may_wait
        self._logged: set[str] = set()

    @contextmanager
    def attempt(self) -> Generator[None]:
        """A block that opens the store, and raises `StoreUnavailable` for an outage."""
        try:
            yield
        except Exception as error:
            cause = error.__cause__ if isinstance(error, CannotOpen) else error
            if not (self._may_wait and _is_outage(cause)):
                raise
            first_line, _, _ = str(cause).partition("\n")
            raise StoreUnavailable(f"{type(cause).__name__}: {first_line}") from error

    def pause(self, outage: StoreUnavailable) -> None:
        """Logs each reason once, and returns when the next attempt is due."""
        reason = hide_passwords(str(outage), self._urls)
        if reason not in self._logged:
            self._logged.add(reason)
            enable_log()
            log.warning(
                "the store cannot be opened: %s; the worker keeps trying, and then starts", reason
            )
        time.sleep(_PAUSE)


def _is_outage(error: BaseException | None) -> bool:
    if isinstance(error, ConnectionError | TimeoutError | socket.gaierror):
        return True
    names = {f"{kind.__module__}.{kind.__name__}" for kind in type(error).__mro__}
    return bool(names & _OF_OUTAGE) and not names & _OF_MISTAKE
