"""Keeps a process from rotating a log that another process has rotated.

A handler decides by the size of its open file, or by a time that it has computed. After another
process's rotation both are out of date, and each further rotation would delete a backup.

[RUN-PRELOAD-ROTATION] One process rotates a log, and the others move to the new file. A subclass
    may lock the log or its folder, ask `shouldRollover` again, or move to a file of another name.
"""

import logging
import os
from collections.abc import Generator, Iterable
from contextlib import ExitStack, contextmanager, suppress
from typing import Any  # noqa: TID251 # it replaces a method, and uses private ones

from durable_flow.runtime.events import log
from durable_flow.runtime.worker._preload.descriptors import AppendedFile, is_at
from durable_flow.runtime.worker._preload.heap import find_instances

_ROTATING = ("logging.handlers:RotatingFileHandler", "logging.handlers:TimedRotatingFileHandler")


class SharedRotation:
    """Replaces a log handler's `shouldRollover`, so that only one process rotates the file.

    It is installed in the supervisor, and each fork inherits it.
    """

    def __init__(self, handler: Any) -> None:
        self._handler = handler
        self._is_due = handler.shouldRollover
        self._last_writer: int | None = None
        handler.shouldRollover = self._rotate_if_due

    def follow(self) -> None:
        """Reopens the handler's file if another process has rotated it."""
        stream = self._handler.stream
        with suppress(OSError, ValueError):  # the handler reports the error when it writes
            if stream is None:  # a handler with `delay=True` has no open file yet
                if self._last_writer != os.getpid():
                    self._compute_rollover()
            elif _has_other_name(stream, self._handler.baseFilename):
                return  # a subclass has chosen another file
            elif not is_at(self._handler.baseFilename, os.fstat(stream.fileno())):
                self._handler.stream = self._handler._open()
                stream.close()
                self._compute_rollover()

    def _compute_rollover(self) -> None:
        """Recomputes when the next rotation is due, as a new `TimedRotatingFileHandler` would."""
        handler = self._handler
        if hasattr(handler, "computeRollover"):
            has_file = os.path.exists(handler.baseFilename)
            # With `delay=True`, a rotation changes the folder and leaves no file.
            changed = handler.baseFilename if has_file else os.path.dirname(handler.baseFilename)
            rollover = handler.computeRollover(int(os.stat(changed).st_mtime))
            handler.rolloverAt = max(handler.rolloverAt, rollover)

    def _rotate_if_due(self, record: logging.LogRecord) -> bool:
        self.follow()
        if self._is_due(record):
            # Do not wait for the lock: a stuck process that holds it would block the supervisor.
            with suppress(BlockingIOError), _locking(self._handler):
                self.follow()
                if self._is_due(record):
                    self._rotate()
        self._last_writer = os.getpid()
        return False

    def _rotate(self) -> None:
        # Restore the original for now, because a subclass's `doRollover` may call it.
        self._handler.shouldRollover = self._is_due
        try:
            self._handler.doRollover()
        finally:
            self._handler.shouldRollover = self._rotate_if_due


def share_rotations() -> list[SharedRotation]:
    """Installs a `SharedRotation` in each rotating log handler that the import has made."""
    handlers = find_instances(*_ROTATING)
    return [SharedRotation(one) for one in handlers if "a" in getattr(one, "mode", "")]


class UnsharedRotations:
    """Watches the log files whose writer may keep a rotation time that a fork cannot update.

    Importing the application anew would update that time. But a second import may conflict with the
    supervisor's, as when both bind a port.
    """

    def __init__(self, files: Iterable[AppendedFile]) -> None:
        known = _list_known_descriptors()
        self._files = {file.path: file for file in files if file.descriptor not in known}

    def warn_of_rotated(self) -> None:
        """Warns once for each file that another process has rotated."""
        for path in [path for path, file in self._files.items() if file.is_rotated]:
            del self._files[path]
            log.warning(
                "%r, which the import holds open, has been rotated. If your application rotates it "
                "by time, each new process of --preload may rotate it again, and so delete old "
                "logs: rotate by size, use logging's TimedRotatingFileHandler, or open the file "
                "in the function of --observer",
                path,
            )


def _list_known_descriptors() -> set[int]:
    """Returns the descriptors of the log handlers that never rotate, or have a `SharedRotation`."""
    handlers = find_instances("logging:StreamHandler")
    standard = [one for one in handlers if type(one).__module__ in ("logging", "logging.handlers")]
    descriptors: set[int] = set()
    for handler in (*standard, *find_instances(*_ROTATING)):
        with suppress(Exception):  # a handler's stream may be any object, or `None`
            descriptors.add(handler.stream.fileno())
    return descriptors


def _has_other_name(stream: object, path: str) -> bool:
    name = getattr(stream, "name", None)
    # A stream from `os.fdopen` has a number as its name.
    if not isinstance(name, str) or name == path:
        return False
    return os.path.realpath(name) != os.path.realpath(path)


def _open_lock(handler: Any) -> int:
    """Opens the file that is locked during a rotation.

    That is the log itself, or a hidden file for a subclass, which may lock the log or its folder.
    """
    if type(handler).__module__ == "logging.handlers" and handler.rotator is None:
        return os.open(handler.baseFilename, os.O_RDONLY)
    folder, name = os.path.split(handler.baseFilename)
    return os.open(os.path.join(folder, f".{name}.durable-lock"), os.O_RDONLY | os.O_CREAT, 0o666)


@contextmanager
def _locking(handler: Any) -> Generator[None]:
    """Locks the log for a rotation. Raises `BlockingIOError` if another process has the lock."""
    import fcntl  # Windows has none

    with ExitStack() as stack:
        try:
            descriptor = _open_lock(handler)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise
        except OSError:  # there is no file yet, or its file system has no locks
            pass
        yield
