"""Keeps the log and its index in place while the store is disconnected for a fork.

A child that has inherited a connection of the application has no locks, and relies on its parent's.
If the parent let go of them for a later fork, SQLite would delete the log under that child. Keeping
the log is not enough: a connection that finds no lock on the index empties it, which corrupts the
database if the child is writing.

So for the length of a fork, the two locks of an idle connection are also set on SQLite's open files
themselves, which only Linux allows. When SQLite closes its descriptors, those files live on in a
socket, as if on their way to another process. Descriptors of our own would not do, because closing
one ends all locks that SQLite has on its file in this process.
"""

import logging
import os
import sqlite3
import struct
import sys
from contextlib import ExitStack, closing, suppress
from errno import EBADF

from durable_sqlite import _access, _file_locks
from durable_sqlite._file_locks import READING_DATABASE, USING_INDEX, Bytes
from durable_sqlite._open_files import Descriptors, OpenFiles

if sys.platform == "linux":
    import _socket  # gevent patches `socket`, but not `_socket`
    import fcntl

log = logging.getLogger("durable_sqlite")

_FAILED = (
    "%r was without locks during a fork (%s), so a process that has inherited one of your own "
    "connections to it can lose its writes: start processes with `spawn`, or close your "
    "connections before each fork"
)

# The process id and the path of each database that was held during a fork.
_ever_held: set[tuple[int, str]] = set()
_warned: set[str] = set()  # the paths for which `_FAILED` was logged


def may_still_be_held(path: str) -> bool:
    """Returns whether a child may have kept a lock, so that SQLite leaves the log when it closes.

    The parent cannot unlock an open file whose descriptor SQLite has closed, so the lock lasts as
    long as a child has that file. This happens in these cases:

    - The application closes its connection during a fork, and any child has inherited it.
    - An earlier child has inherited the index, which SQLite opens only once in a process. Since
      3.51, SQLite leaves the log for that lock too.
    - This process has inherited the index, and so has not unlocked it.
    """
    return (os.getpid(), path) in _ever_held


class LogHolds:
    """The locks that one fork holds in place of the store's connections."""

    def __init__(self) -> None:
        self._process = os.getpid()
        self._releases = ExitStack()
        self._failures: dict[str, OSError] = {}

    def add(self, path: str, files: OpenFiles) -> None:
        """Holds the log of a database, to which the store has exactly one connection."""
        self._failures.pop(path, None)  # only the last attempt counts
        try:
            self._hold(path, files)
        except OSError as error:
            # Without an errno it is no failed system call, but for example a signal handler's
            # `TimeoutError`.
            if error.errno is None:
                raise
            self._failures[path] = error

    def release(self) -> None:
        """Ends the locks in the parent. In the child it only closes the inherited sockets."""
        self._releases.close()

    def warn_of_failures(self) -> None:
        """Logs once for each database that its log could not be held."""
        for path, error in self._failures.items():
            if path not in _warned:
                _warned.add(path)
                log.warning(_FAILED, path, error)

    def _hold(self, path: str, files: OpenFiles) -> None:
        if sys.platform == "linux":
            found = files.find_descriptors()
            if not found.database or not found.shared_index:
                raise OSError(EBADF, "SQLite's descriptors were not found")
            index = found.shared_index[0]  # all connections of a process share one
            database = _choose_database_descriptor(path, files, found)
            _ever_held.add((self._process, path))
            self._keep_open(database, index)
            self._lock(database, READING_DATABASE)
            # The parent process shares an inherited index, so it is never unlocked here: that could
            # end the parent's lock.
            if _is_inherited(index):
                _file_locks.set_lock(index, fcntl.F_RDLCK, *USING_INDEX)
            else:
                self._lock(index, USING_INDEX)

    # Each method registers its cleanup before it acts, because a signal handler may raise between
    # the two.
    if sys.platform == "linux":

        def _keep_open(self, database: int, index: int) -> None:
            sender, receiver = _socket.socketpair()  # these sockets are closed on exec
            self._releases.callback(sender.close)
            self._releases.callback(receiver.close)
            receiver.setblocking(False)
            self._releases.callback(self._drop_files, receiver)
            descriptors = struct.pack("2i", database, index)
            sender.sendmsg([b"."], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, descriptors)])

        def _drop_files(self, receiver: _socket.socket) -> None:
            # Closing the socket would keep the files open until the child has closed it too. A
            # plain `recv` discards them without creating descriptors.
            if os.getpid() == self._process:
                with suppress(OSError):  # the files may not have been sent
                    receiver.recv(1)

        def _lock(self, descriptor: int, locked: Bytes) -> None:
            self._releases.callback(self._unlock, descriptor, os.fstat(descriptor), locked)
            _file_locks.set_lock(descriptor, fcntl.F_RDLCK, *locked)

        def _unlock(self, descriptor: int, file: os.stat_result, locked: Bytes) -> None:
            # SQLite keeps the descriptor open only if the application has a connection. Otherwise
            # its number is free or stands for another open file, and the lock ends with the socket.
            with suppress(OSError):
                if os.getpid() == self._process and os.path.samestat(os.fstat(descriptor), file):
                    _file_locks.set_lock(descriptor, fcntl.F_UNLCK, *locked)


def _is_inherited(index: int) -> bool:
    """Returns whether SQLite lacks its lock on the index, as in a child that shares the open file.

    Raises: `OSError`.
    """
    with open(f"/proc/self/fdinfo/{index}", encoding="ascii") as description:
        own_locks = [line.split() for line in description if " POSIX " in line]
    last_bytes = [lock[-1] for lock in own_locks]  # the lock may be merged with those before it
    return str(USING_INDEX.start) not in last_bytes


def _choose_database_descriptor(path: str, files: OpenFiles, found: Descriptors) -> int:
    """Returns a descriptor whose lock can end with the fork.

    Beside a connection of the application, each one stays open, and can be unlocked. Otherwise the
    lock ends with the open file, so that has to be a new one, which no earlier child has inherited.
    """
    is_only_connection = len(found.log) == 1
    if is_only_connection and (new := _open_new_descriptor(path, files, found)) is not None:
        return new
    return found.database[0]


def _open_new_descriptor(path: str, files: OpenFiles, found: Descriptors) -> int | None:
    """Makes SQLite open another descriptor of the database, and returns it.

    It stays open after its connection is closed, because SQLite defers the close until the process
    has no lock on the file.
    """
    uri = _access.uri(path, "mode=ro")
    # Connecting may fail, as when the file has been moved.
    with ExitStack() as connections, suppress(sqlite3.Error):
        # Several connections may be needed: SQLite first reuses the descriptors whose close it has
        # deferred.
        for _ in found.database:
            connections.enter_context(closing(sqlite3.connect(uri, uri=True)))
            if new := set(files.find_descriptors().database) - set(found.database):
                return new.pop()
    return None
