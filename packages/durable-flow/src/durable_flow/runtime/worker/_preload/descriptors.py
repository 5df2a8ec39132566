"""Separates a forked process from the connections and files that the supervisor has open."""

import _socket
import os
import socket
import stat
from collections.abc import Collection, Generator
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

DESCRIPTORS = Path("/proc/self/fd")
STANDARD_STREAMS = (0, 1, 2)
_SQLITE_HEADER = b"SQLite format 3\0"


@dataclass(frozen=True, slots=True)
class Connection:
    """A connected stream socket.

    Datagram sockets, as of syslog and statsd, do not count. Processes can share them, because each
    message stands alone.
    """

    descriptor: int
    status: os.stat_result
    peer: str

    @property
    def is_open(self) -> bool:
        """Whether the descriptor is still this socket's."""
        with suppress(OSError):
            return os.path.samestat(os.fstat(self.descriptor), self.status)
        return False

    def cut(self) -> Self:
        """Makes it seem to this process that the peer has hung up. The peer notices nothing.

        The descriptor stays taken, or its owner would write to the next file that gets the number.
        """
        ours, theirs = socket.socketpair()
        with ours, theirs:
            os.dup2(ours.fileno(), self.descriptor, inheritable=False)
        return type(self)(self.descriptor, os.fstat(self.descriptor), self.peer)


def list_connections() -> list[Connection]:
    """Returns this process's connections, except copies of a standard stream, as to journald."""
    sockets = {number: status for number, status in _list_open() if stat.S_ISSOCK(status.st_mode)}
    streams = {sockets[number].st_ino for number in STANDARD_STREAMS if number in sockets}
    return [
        Connection(number, status, peer)
        for number, status in sockets.items()
        if status.st_ino not in streams and (peer := _peer_of(number))
    ]


def _peer_of(descriptor: int) -> str | None:
    with suppress(OSError):  # the socket is not connected, or another thread has closed it
        was_blocking = os.get_blocking(descriptor)
        with closing(_socket.socket(fileno=os.dup(descriptor))) as copy:
            # With a default timeout, creating the copy has made the original non-blocking too.
            if _socket.getdefaulttimeout() is not None:
                os.set_blocking(descriptor, was_blocking)
            if copy.type == socket.SOCK_STREAM:
                peer = copy.getpeername()  # empty for a `socketpair`
                if copy.family == socket.AF_UNIX:
                    return os.fsdecode(peer).replace("\0", "@")
                return f"{peer[0]}, port {peer[1]}"
    return None


def list_sqlite_files() -> set[str]:
    """Returns the paths of the open SQLite databases that are not empty."""
    paths: set[str] = set()
    for number in _list_files():
        with suppress(OSError):  # the file is open only for writing
            if os.pread(number, len(_SQLITE_HEADER), 0) == _SQLITE_HEADER:
                paths.add(os.readlink(DESCRIPTORS / str(number)))
    return paths


def reopen_files_for_reading() -> None:
    """Reopens each read-only file, so that a read does not move other processes' positions."""
    import fcntl  # Windows has none

    for number in _list_files():
        with suppress(OSError):
            if fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
                with (DESCRIPTORS / str(number)).open("rb", buffering=0) as own:
                    own.seek(os.lseek(number, 0, os.SEEK_CUR))
                    os.dup2(own.fileno(), number, inheritable=os.get_inheritable(number))


@dataclass(frozen=True, slots=True)
class AppendedFile:
    """A file that is open for appending, such as the log of any library."""

    descriptor: int
    status: os.stat_result
    path: str
    flags: int

    @property
    def is_rotated(self) -> bool:
        """Whether this process still has the file open, although the path no longer leads to it."""
        with suppress(OSError):  # the file has been closed
            is_open = os.path.samestat(os.fstat(self.descriptor), self.status)
            return is_open and not is_at(self.path, self.status)
        return False

    def reopen_if_rotated(self) -> None:
        """Gives this process the file that now has the path, as a new import would."""
        if self.is_rotated:
            with suppress(OSError):  # the file's folder is gone
                mode = stat.S_IMODE(self.status.st_mode)
                with open(os.open(self.path, self.flags | os.O_CREAT, mode), "ab") as current:
                    is_inheritable = os.get_inheritable(self.descriptor)
                    os.dup2(current.fileno(), self.descriptor, inheritable=is_inheritable)


def list_appended_files() -> list[AppendedFile]:
    """Returns the files that are open for appending, and are still at their path."""
    import fcntl  # Windows has none

    files: list[AppendedFile] = []
    for number in _list_files():
        with suppress(OSError):  # another thread has closed the file
            flags = fcntl.fcntl(number, fcntl.F_GETFL)
            path = os.readlink(DESCRIPTORS / str(number))
            status = os.fstat(number)
            if flags & os.O_APPEND and is_at(path, status):
                files.append(AppendedFile(number, status, path, flags))
    return files


def is_at(path: str, file: os.stat_result) -> bool:
    """Returns whether a path leads to a file."""
    with suppress(FileNotFoundError):
        return os.path.samestat(os.stat(path), file)
    return False


def _list_files() -> Collection[int]:
    files = {number for number, status in _list_open() if stat.S_ISREG(status.st_mode)}
    return files.difference(STANDARD_STREAMS)


def _list_open() -> Generator[tuple[int, os.stat_result]]:
    for number in map(int, os.listdir(DESCRIPTORS)):
        with suppress(OSError):  # one may be closed by now, as is that of `listdir` itself
            yield number, os.fstat(number)
