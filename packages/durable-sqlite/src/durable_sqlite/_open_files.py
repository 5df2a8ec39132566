"""Notices that the files which SQLite has open are no longer those at their paths.

The last connection that closes deletes the log, `-wal`, and its index, `-shm`. SQLite knows of the
others by their locks, and a process loses its locks when it closes any descriptor of the file. It
would then go on writing to a log that nobody else sees.

So nothing here opens one of these files.
"""

import logging
import os
import sqlite3
import sys
from contextlib import suppress
from typing import NamedTuple, NoReturn

from durable_sqlite import _access

log = logging.getLogger("durable_sqlite")

type _Identity = tuple[int, int]  # the device and the inode

# On a FAT disk, other systems may give an empty file a new number when it grows, as the log does.
_WATCHES_LOG = sys.platform == "linux"
_WATCHES_INDEX = sys.platform != "win32"  # Windows cannot delete an open file


class FileLost(sqlite3.OperationalError):
    """The database or its log was removed or replaced while this process had it open."""

    durable_needs_restart = True  # [RUN-WORK-RESTART]


class FileMoved(FileLost):
    """The database is not at its path, but may come back."""

    durable_needs_restart = False


class StoreFile:
    """The path of a store, and the database that was there when the store was opened."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._database: _Identity | None = None
        self._lost = ""

    def __repr__(self) -> str:
        return f"<StoreFile {self.path!r}>"

    def check(self) -> None:
        """Raises `FileLost` if a file of this database was removed or replaced while open."""
        if self._lost:
            raise FileLost(self._lost)
        if self._database not in (None, _identity_of(self.path)):
            raise _database_lost(self.path, self._database)
        self.check_current_database()

    def check_current_database(self) -> None:
        """Raises `FileLost` if this process has lost the log of the database now at the path."""
        if (database := _identity_of(self.path)) is None:
            return
        if self._lost and database == self._database:
            raise FileLost(self._lost)
        for files in _files_of(database):
            try:
                files.check_log_and_index()
            except FileLost:
                # If their last connection was closed just now, the log was deleted normally.
                if files in _files_of(database):
                    raise

    def add_connection(self, connection: sqlite3.Connection, *, is_writable: bool) -> OpenFiles:
        """Notes a new connection, and returns its files."""
        own = OpenFiles(self.path, has_log=is_writable)
        files = next(filter(own.is_same, _files_of(own.database)), own)
        _connections[connection] = _User(files, os.getpid())
        self._database = files.database
        return files

    def remove_connection(self, connection: sqlite3.Connection) -> None:
        """Forgets a connection that is about to be closed. A lost file stays an error for the
        store.
        """
        files = _connections[connection].files
        was_reported = bool(files.lost)
        try:
            files.check()
        except FileMoved:
            self._lost = self._lost or files.lost
        except FileLost as error:
            self._lost = str(error)
        del _connections[connection]
        if files.lost and not was_reported:
            log.warning("%s", files.lost)


class Descriptors(NamedTuple):
    """What a process has open of a database, for the store and for the application.

    Attributes:
        database: One for each connection. Those of closed ones stay while another has a lock.
        log: One for each connection that has used the database.
        shared_index: One for all of them.
    """

    database: list[int]
    log: list[int]
    shared_index: list[int]


class OpenFiles:
    """A database, its log and its index, which all connections of a process share.

    Attributes:
        lost: Why the log cannot be used any more, or "". That never changes back.
    """

    def __init__(self, path: str, *, has_log: bool) -> None:
        self._path = path
        self._log_path = path + "-wal"
        self._index_path = path + "-shm"
        self.database: _Identity | None = _identity_of(path)
        self._log = _identity_of(self._log_path) if has_log and _WATCHES_LOG else None
        self._index = _identity_of(self._index_path) if has_log and _WATCHES_INDEX else None
        # The database's modification time at the last check that found its log in place.
        self._modified: int | None = None
        self.lost: str = ""

    def __repr__(self) -> str:
        return f"<OpenFiles {self._path!r}{', lost' if self.lost else ''}>"

    def is_same(self, other: OpenFiles) -> bool:
        """Returns whether both stand for the same three files, at the same path."""
        own = self._path, self.database, self._log, self._index
        return own == (other._path, other.database, other._log, other._index)

    def check(self) -> None:
        """Raises `FileLost` unless the database, its log and its index are all at their paths."""
        modified = self._check_database()
        self.check_log_and_index()
        self._modified = modified

    def check_log_and_index(self) -> None:
        """Raises `FileLost` if a commit would be lost, or spoil those of other processes."""
        self.check_log()
        if self._index and _identity_of(self._index_path) != self._index:
            self._lose(self._index_path)

    def check_log(self) -> None:
        """Raises `FileLost` if the latest commit has gone to a file that nobody else can open."""
        if self.lost or (self._log and _identity_of(self._log_path) != self._log):
            self._lose(self._log_path)

    def check_index_is_own(self) -> None:
        """Raises `FileLost` if a new connection shares a deleted index with an older one.

        The older one may be the application's, and inherited through a fork.
        """
        if _WATCHES_INDEX and (self._index is None or not _may_be_open(self._index)):
            self._lose(self._index_path)

    @property
    def is_database_unchanged(self) -> bool:
        """Whether nobody has written to the database since its log was last seen."""
        try:
            return self._check_database() == self._modified
        except FileLost:
            return False

    @property
    def has_successor(self) -> bool:
        """Whether another process has begun a new log. Each connection makes an empty one."""
        has_other_index = _identity_of(self._index_path) not in (None, self._index)
        return has_other_index or bool(_access.size(self._log_path))

    @property
    def may_be_open_in_application(self) -> bool:
        """Whether the process may have connections to the database, although no store has one."""
        database = self.database
        return database is not None and not _files_of(database) and _may_be_open(database)

    @property
    def has_inherited_transaction(self) -> bool:
        """Whether this process was forked while a store had a transaction on the database."""
        process = os.getpid()
        return any(
            user.files is self and user.process != process and connection.in_transaction
            for connection, user in _connections.copy().items()
        )

    @property
    def store_connections(self) -> int:
        """How many connections to these files the stores have opened in this process."""
        own = _User(self, os.getpid())
        return list(_connections.copy().values()).count(own)

    def find_descriptors(self) -> Descriptors:
        """Returns this process's descriptors of the three files. Raises: `OSError`."""
        scan = _scan_descriptors()
        return Descriptors(
            database=_descriptors_of(self.database, scan),
            log=_descriptors_of(self._log, scan),
            shared_index=_descriptors_of(self._index, scan),
        )

    def _check_database(self) -> int:
        """Returns when the database was modified. Raises: `FileLost`."""
        try:
            found = os.stat(self._path)
        except OSError:
            raise _database_lost(self._path, self.database) from None
        if (found.st_dev, found.st_ino) != self.database:
            raise _database_lost(self._path, self.database)
        return found.st_mtime_ns

    def _lose(self, path: str) -> NoReturn:
        # If the database has gone too, report that, because it is the cause.
        self._check_database()
        self.lost = self.lost or (
            f"{path!r} was removed or replaced while it was open, so writes would be lost: restart "
            "this process, and check the database with PRAGMA integrity_check. Either something "
            "has deleted that file, or this process has read or copied the database's files, as a "
            "backup of their folder does, or it was forked while a connection to them was open"
        )
        raise FileLost(self.lost)


class _User(NamedTuple):
    files: OpenFiles
    process: int  # the id of the process that opened the connection


# A forked process must not close its parent's connections, so this also keeps them from the garbage
# collector. Threads share it without a lock, because a fork could leave that locked.
_connections: dict[sqlite3.Connection, _User] = {}


def _files_of(database: _Identity | None) -> set[OpenFiles]:
    """Returns what the stores of this process have open of a database."""
    return {files for files, _ in _connections.copy().values() if files.database == database}


def _identity_of(path: str) -> _Identity | None:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_dev, found.st_ino


def _scan_descriptors() -> dict[int, os.stat_result]:
    """Returns the file of each descriptor of this process. Raises: `OSError` without /proc."""
    files: dict[int, os.stat_result] = {}
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with suppress(OSError):  # the descriptor has been closed
            files[descriptor] = os.fstat(descriptor)
    return files


def _descriptors_of(file: _Identity | None, scan: dict[int, os.stat_result]) -> list[int]:
    return [number for number, found in scan.items() if (found.st_dev, found.st_ino) == file]


def _may_be_open(file: _Identity) -> bool:
    with suppress(OSError):
        return bool(_descriptors_of(file, _scan_descriptors()))
    return True


def _is_deleted(file: _Identity | None) -> bool:
    with suppress(OSError):
        scan = _scan_descriptors()
        return any(not scan[number].st_nlink for number in _descriptors_of(file, scan))
    return False


def _database_lost(path: str, database: _Identity | None) -> FileLost:
    is_final = _identity_of(path) not in (None, database) or _is_deleted(database)
    kind = FileLost if is_final else FileMoved
    return kind(
        f"{path!r} was removed or replaced while it was open: if that was a mistake, put it back "
        "or restore a backup. Then open the store again"
    )
