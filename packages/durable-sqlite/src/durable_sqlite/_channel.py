"""Notifies the other stores on a file of a commit, sooner than their polling would find it.

A notification is a datagram to an abstract Unix socket, so it needs Linux and one network
namespace, and leaves no file behind. It is only a hint: polling finds what it misses.
"""

import asyncio
import os
import socket
import sys
import threading
import time
import weakref
import zlib
from bisect import bisect_right
from collections.abc import Callable
from contextlib import suppress

_ADDRESSES = 64 if sys.platform == "linux" else 0  # a listener takes the first that is free
_GAP = 4  # the search for listeners stops after so many free addresses in a row
_SEARCH_EVERY = 0.1  # seconds between two searches for new listeners, at least
_BACKLOG = 1_000  # notifications that are read at once, at most


class Channel:
    """Notifications about one topic of one file. A store does not get its own."""

    def __init__(self, path: str, topic: str) -> None:
        self._prefix = f"\0durable-sqlite/{zlib.crc32(os.fsencode(path)):08x}/{topic}/"
        self._sockets: dict[int, socket.socket] = {}  # by the number of their address
        # The number of the address on which this store listens. The other sockets are for sending.
        self._own: int | None = None
        self._last = -1  # the listener that `notify_one` chose last
        # The listeners that have already received, and passed on, the latest notifications.
        self._visited = b""
        self._lock = threading.Lock()
        self._next_search = 0.0
        self._loop: asyncio.AbstractEventLoop | None = None  # set while this channel listens
        weakref.finalize(self, _close_all, self._sockets).atexit = False

    def __repr__(self) -> str:
        return f"<Channel {self._prefix[1:]!r}>"

    def notify(self) -> None:
        """Notifies the listeners, without waiting for any. It is thread-safe."""
        with self._lock:
            for number in self._listeners():
                self._send(number, b"")

    def notify_one(self, visited: bytes = b"") -> None:
        """Notifies the next listener that is not among `visited`. It is thread-safe."""
        with self._lock:
            if self._own is not None:
                visited += bytes((self._own,))
            for _ in range(2):  # a second round, if the listeners have changed
                listeners = sorted(self._listeners().difference(visited))
                later = bisect_right(listeners, self._last)
                for number in listeners[later:] + listeners[:later]:
                    if self._send(number, visited):
                        self._last = number
                        return
                if self._next_search:
                    return

    def pass_on(self) -> None:
        """Sends the notification that has just come to a listener that has not had it."""
        self.notify_one(self._visited)

    def listeners_ahead(self) -> int:
        """Returns how many listeners have a lower address than this one."""
        return sum(self._is_bound(number) for number in range(self._own or 0))

    def _listeners(self) -> set[int]:
        if time.monotonic() >= self._next_search:
            self._search()
        return self._sockets.keys() - {self._own}

    def _send(self, number: int, datagram: bytes) -> bool:
        try:
            self._sockets[number].send(datagram)
        except BlockingIOError:
            return False  # the listener's buffer is full of unread notifications
        except OSError:
            self._sockets.pop(number).close()
            self._next_search = 0.0
            return False
        return True

    def listen(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], None]) -> None:
        """Calls `callback` after each notification, including those since `stop_listening`."""
        if self._loop is loop:
            return
        self._loop = loop
        with self._lock:
            if self._own is None:
                self._own = next(filter(self._bind, range(_ADDRESSES)), None)
            if self._own is not None:
                own = self._sockets[self._own]
                loop.add_reader(own.fileno(), self._receive, own, callback)

    def stop_listening(self) -> None:
        """Stops calling back. It keeps its address, which the other stores know."""
        loop, self._loop = self._loop, None
        if loop is not None and self._own is not None and not loop.is_closed():
            loop.remove_reader(self._sockets[self._own].fileno())

    def close(self) -> None:
        """Closes its sockets."""
        self.stop_listening()
        with self._lock:
            _close_all(self._sockets)
            self._own, self._next_search = None, 0.0

    def _search(self) -> None:
        self._next_search = time.monotonic() + _SEARCH_EVERY
        free = 0
        for number in range(_ADDRESSES):
            is_taken = number in self._sockets or self._open(number, bind=False)
            free = 0 if is_taken else free + 1
            if free == _GAP:
                break

    def _bind(self, number: int) -> bool:
        return self._open(number, bind=True)

    def _is_bound(self, number: int) -> bool:
        connected = self._attached(number, bind=False)
        if connected is not None:
            connected.close()
        return connected is not None

    def _open(self, number: int, *, bind: bool) -> bool:
        """Keeps a new socket for an address, and returns whether that worked."""
        opened = self._attached(number, bind=bind)
        if opened is None:
            return False
        if stale := self._sockets.get(number):  # an old connection to a listener that has gone
            stale.close()
        self._sockets[number] = opened
        return True

    def _attached(self, number: int, *, bind: bool) -> socket.socket | None:
        """Returns a socket that is bound or connected to an address, or `None` on failure.

        Any exception counts, because sandboxes and test tools refuse sockets with their own
        classes.
        """
        try:
            opened = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        except Exception:
            return None
        attach = opened.bind if bind else opened.connect
        try:
            attach(f"{self._prefix}{number}")
        except Exception:
            opened.close()
            return None
        opened.setblocking(False)
        return opened

    def _receive(self, own: socket.socket, callback: Callable[[], None]) -> None:
        visited: set[int] | None = None
        with suppress(BlockingIOError):
            for _ in range(_BACKLOG):
                datagram = set(own.recv(_ADDRESSES))
                visited = datagram if visited is None else visited & datagram
        self._visited = bytes(visited or ())
        callback()


def _close_all(sockets: dict[int, socket.socket]) -> None:
    while sockets:
        sockets.popitem()[1].close()
