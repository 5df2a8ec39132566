"""Closes a connection whose log is lost, without harm to what others have written since.

The last connection of a process copies its log over the database when it closes, and deletes the
files at the log's path. A read-only connection cannot do that, so one of those is made the last.
"""

import sqlite3
import time
from contextlib import closing, suppress

from durable_sqlite import _access, _sql
from durable_sqlite._open_files import OpenFiles

_FOR_READERS = 1.0  # seconds to wait at most for those who still use the log

_guarded: set[object] = set()  # the databases to which a read-only connection stays open


def close(connection: sqlite3.Connection, path: str, files: OpenFiles) -> None:
    """Closes a connection of the store. Raises: `sqlite3.Error`."""
    with closing(connection):
        if files.is_database_unchanged:
            _save_commits(connection, files)
        last = _connect_read_only(path)
    last.close()
    if files.database not in _guarded and files.may_be_open_in_application:
        _never_close(_connect_read_only(path))
        _guarded.add(files.database)


def _save_commits(connection: sqlite3.Connection, files: OpenFiles) -> None:
    """Copies the deleted log into the database, unless another process has gone on without it."""
    deadline = time.monotonic() + _FOR_READERS
    with suppress(sqlite3.Error):
        while not files.has_successor and time.monotonic() < deadline:
            is_blocked = connection.execute(_sql.EMPTY_LOG).fetchall()[0][0]
            if not is_blocked:
                return
            time.sleep(0.001)


def _connect_read_only(path: str) -> sqlite3.Connection:
    connection = sqlite3.connect(_access.uri(path, "mode=ro"), timeout=0, uri=True)
    with suppress(sqlite3.Error):  # Even if the read fails, the connection has taken its lock.
        connection.execute(_sql.ANY_READ).fetchall()
    return connection


def _never_close(connection: sqlite3.Connection) -> None:
    """Leaks a reference, so that the connection stays open even while Python exits.

    A variable would be cleared at exit, perhaps before the application's connections are closed.
    """
    with suppress(ImportError):
        import ctypes  # slow to import, and missing in a few builds

        ctypes.pythonapi.Py_IncRef(ctypes.py_object(connection))
