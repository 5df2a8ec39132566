"""Refuses a database that is in use under another name, such as a hard link or a former one.

SQLite names the log and its index after the path. So each name would get a log of its own, and the
commits of one side would vanish. A second name that nobody uses is harmless.

A connection locks the database for as long as it is open, and it needs the index. So a lock without
an index at this path belongs to another name. Only Linux shows the lock.
"""

import os
import sys
import time
from contextlib import suppress

from durable_core.errors import Misconfigured
from durable_sqlite import _file_locks
from durable_sqlite._open_files import OpenFiles

# Seconds. A connection that is opening or closing has the lock without the index for a moment.
_PATIENCE = 5.0
_PAUSE = 0.005
_READ_VERSION, _OF_WAL_MODE = 19, b"\2"  # a place in the database's header, and its value


def refuse(path: str) -> None:
    """Raises `Misconfigured` if a connection has the database open under another name.

    Call it with a connection that has not read yet. A read would take a lock, which keeps the other
    side from copying its log into the database when it closes.
    """
    if not _may_have_another_name(path):
        return
    deadline = time.monotonic() + _PATIENCE
    while _is_in_use_without_index(path):
        if time.monotonic() > deadline:
            raise Misconfigured(
                f"{path!r} is in use under another name, such as a hard link or its name before a "
                "move, so the commits of one side would be lost: use that name in every process, "
                "or a symbolic link to it. If you have moved the file, move it back, and stop "
                "every process before you move it again"
            )
        time.sleep(_PAUSE)


def _may_have_another_name(path: str) -> bool:
    """Returns whether the file has hard links, or no store has written to it under this name.

    Elsewhere, a lock without an index is that of a reader who may not create the index.
    """
    try:
        return os.stat(path).st_nlink > 1 or not os.path.exists(path + "-alive")
    except OSError:  # the file has just been removed, which the first call reports
        return False


def _is_in_use_without_index(path: str) -> bool:
    if sys.platform == "linux" and not os.path.exists(path + "-shm"):
        with suppress(OSError):  # /proc is missing, or another thread has closed the descriptor
            # Closing a descriptor of our own would end all locks that SQLite has in this process.
            for descriptor in OpenFiles(path, has_log=False).find_descriptors().database:
                is_in_wal_mode = os.pread(descriptor, 1, _READ_VERSION) == _OF_WAL_MODE
                place = _file_locks.READING_DATABASE.start
                return is_in_wal_mode and _file_locks.is_locked(descriptor, place)
    return False
