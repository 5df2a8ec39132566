"""Notices that a thread takes a connection of Django or SQLAlchemy, without importing either."""

import sys
import threading
from functools import cache
from importlib import import_module


class _Thread(threading.local):
    has_connected = False


_thread = _Thread()


class ConnectionWatch:
    """Detects ORM connections in the threads that start from now on."""

    def __init__(self) -> None:
        self._not_imported: list[str] = []
        for module, listen in ("django.db", _listen_to_django), ("sqlalchemy", _listen_to_pools):
            if module in sys.modules:
                listen()
            else:
                self._not_imported.append(module)

    def may_be_connected(self) -> bool:
        """Returns whether the calling thread has connected, or an ORM was imported too late."""
        return _thread.has_connected or any(name in sys.modules for name in self._not_imported)


@cache
def _listen_to_django() -> None:
    import_module("django.db.backends.signals").connection_created.connect(_note_connection)


@cache
def _listen_to_pools() -> None:
    sqlalchemy = import_module("sqlalchemy")
    sqlalchemy.event.listen(sqlalchemy.pool.Pool, "checkout", _note_connection)


def _note_connection(*_: object, **__: object) -> None:
    _thread.has_connected = True
