"""Opening a file as a user who is not its owner, or may only read it.

SQLite creates `-wal` and `-shm` files even for a reader. They then belong to that user, and keep
the application from writing.
"""

import os
from contextlib import suppress
from typing import NamedTuple

from durable_core.errors import Misconfigured

_AS_EFFECTIVE_USER = os.access in os.supports_effective_ids


class Stamp(NamedTuple):
    """A file's inode, size and modification time. A write to the file changes them."""

    inode: int
    size: int
    modified: int


def may_write(path: str) -> bool:
    """Returns whether this user may write to a database and to its log, or may create the file."""
    if not os.path.exists(path):
        return True
    has_log = os.path.exists(path + "-shm")
    return _is_writable(path) and (has_log or _is_writable(os.path.dirname(path)))


def at_rest(path: str) -> Stamp | None:
    """Returns a database's `Stamp` if it is *at rest*, or else `None`.

    At rest, no writer has it open, and all of its data is in the file itself, not in a log.
    """
    has_log = os.path.exists(path + "-wal") and os.path.exists(path + "-shm")
    if has_log or size(path + "-wal") or size(path + "-journal"):
        return None
    try:
        found = os.stat(path)
    except OSError:
        return None
    return Stamp(found.st_ino, found.st_size, found.st_mtime_ns)


def read_only_options(path: str, stamp: Stamp | None) -> str:
    """Returns the URI options with which SQLite reads a database without creating any file.

    With a `stamp`, the database is read without locks, so each read has to check that the file has
    not changed.

    Raises: `Misconfigured`.
    """
    if stamp is not None:
        return "mode=ro&immutable=1"
    if not os.path.exists(path + "-shm") and size(path + "-wal"):
        raise Misconfigured(
            f"{path!r} has a write-ahead log without its -shm file, and this user may not write to "
            "it: open it once as its owner, or read a copy of both files"
        )
    return "mode=ro&readonly_shm=1"


def uri(path: str, options: str) -> str:
    """Returns the URI with which SQLite opens a file."""
    from urllib.parse import quote  # imported lazily, to keep `import durable_sqlite` fast

    return f"file:{quote(path)}?{options}"


def remove_own_log(path: str) -> None:
    """Removes the empty log that a reader makes if the last writer closes at the same moment."""
    with suppress(OSError):
        log = os.stat(path + "-wal")
        is_own = hasattr(os, "geteuid") and log.st_uid == os.geteuid() != os.stat(path).st_uid
        if is_own and not log.st_size:
            os.unlink(path + "-wal")


def share(path: str, suffix: str) -> None:
    """Lets those who may write to a database also write to a file beside it, as far as allowed."""
    with suppress(OSError):
        database, beside = os.stat(path), os.lstat(path + suffix)
        if hasattr(os, "lchown") and beside.st_nlink == 1 and beside.st_uid == os.geteuid():
            owner = database.st_uid if beside.st_uid == 0 else beside.st_uid
            if (owner, database.st_gid) != (beside.st_uid, beside.st_gid):
                os.lchown(path + suffix, owner, database.st_gid)


def size(path: str) -> int:
    """Returns the size of a file, or 0 if there is none."""
    try:
        return os.path.getsize(path)
    except OSError:
        return 0


def _is_writable(path: str) -> bool:
    return os.access(path, os.W_OK, effective_ids=_AS_EFFECTIVE_USER)
