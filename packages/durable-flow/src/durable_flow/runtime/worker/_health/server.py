"""Answers `GET /live` and `GET /ready` from one thread, which never waits for a client."""

import os
import re
import selectors
import socket
import threading
import time
from collections.abc import Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus

from durable_flow.runtime.worker._health.address import Address
from durable_flow.runtime.worker._health.state import Health

THREAD_NAME = "durable health"

_TICK = 0.2  # seconds
_PATIENCE = 5.0  # seconds for a client to send its request
_MAX_CLIENTS = 64  # so that clients cannot use up the worker's file descriptors
_MAX_REQUEST = 8192  # bytes
_END_OF_HEADERS = re.compile(rb"\n\r?\n")
_REQUEST_LINE = re.compile(rb"(?P<method>[A-Z]+) (?P<path>/[^\s?]*)(\?\S*)? HTTP/1\.[01]\r?\n")


@contextmanager
def answering_probes(address: Address | None) -> Generator[Health | None]:
    """Answers probes during the block, and yields the `Health` that the answers are read from.

    Without an address, it does nothing and yields `None`.

    Raises:
        Misconfigured: The address is taken, or is not this machine's.
    """
    if address is None:
        yield None
        return
    health = Health()
    server = _Server(address.listen(), health)
    thread = threading.Thread(target=server.run, name=THREAD_NAME, daemon=True)
    thread.start()
    try:
        yield health
    finally:
        server.is_stopping = True
        thread.join()


@dataclass(slots=True)
class _Request:
    deadline: float
    received: bytes = b""


class _Server:
    def __init__(self, listener: socket.socket, health: Health) -> None:
        self.is_stopping = False
        self._listener = listener
        self._health = health
        self._clients: dict[socket.socket, _Request] = {}  # the oldest first
        self._selector = selectors.DefaultSelector()
        listener.setblocking(False)
        self._selector.register(listener, selectors.EVENT_READ)
        # A forked process must close these sockets, or it would keep the port after the command has
        # ended. The lock is held during a fork, so that the child knows of every open socket.
        self._lock = threading.RLock()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(
                before=lambda: self._lock.acquire(),  # a lambda, since a child replaces the lock
                after_in_parent=lambda: self._lock.release(),
                after_in_child=self._leave_to_parent,
            )

    def run(self) -> None:
        try:
            while not self.is_stopping:
                readable = {key.fileobj for key, _ in self._selector.select(_TICK)}
                with self._lock:
                    for client, request in list(self._clients.items()):
                        if client in readable:
                            self._read(client, request)
                        if client in self._clients and request.deadline <= time.monotonic():
                            self._drop(client)
                if self._listener in readable:
                    self._accept()
        finally:
            with self._lock:
                self._close()

    def _accept(self) -> None:
        try:
            with self._lock:
                client, _ = self._listener.accept()
                self._add(client)
        except BlockingIOError, ConnectionError:  # the client has left
            pass
        except OSError:  # no descriptor is free, and the listener stays readable
            time.sleep(_TICK)

    def _add(self, client: socket.socket) -> None:
        if len(self._clients) >= _MAX_CLIENTS:
            self._drop(next(iter(self._clients)))
        client.setblocking(False)
        self._selector.register(client, selectors.EVENT_READ)
        self._clients[client] = _Request(time.monotonic() + _PATIENCE)

    def _read(self, client: socket.socket, request: _Request) -> None:
        with suppress(OSError):  # the client has left
            chunk = client.recv(_MAX_REQUEST)
            request.received += chunk
            if _END_OF_HEADERS.search(request.received):
                # The response fits into the socket's buffer, so one `send` is enough.
                client.send(_respond(request.received, self._health))
            elif chunk and len(request.received) < _MAX_REQUEST:
                return
        self._drop(client)

    def _drop(self, client: socket.socket) -> None:
        del self._clients[client]
        self._selector.unregister(client)
        client.close()

    def _leave_to_parent(self) -> None:
        self.is_stopping = True  # under gevent, the thread lives on in the fork
        self._lock = threading.RLock()
        self._close()

    def _close(self) -> None:
        """Closes the sockets without unregistering them: a fork shares its parent's selector."""
        for one in (self._listener, *self._clients):
            one.close()
        self._clients.clear()
        self._selector.close()


def _respond(request: bytes, health: Health) -> bytes:
    """Returns a response that has only a status, and repeats nothing of the request."""
    line = _REQUEST_LINE.match(request)
    status = _find_status(line["method"], line["path"], health) if line else HTTPStatus.BAD_REQUEST
    return (
        f"HTTP/1.1 {status.value} {status.phrase}\r\n"
        "Allow: GET, HEAD\r\n"
        "Cache-Control: no-store\r\n"
        "Connection: close\r\n"
        "Content-Length: 0\r\n\r\n"
    ).encode()


def _find_status(method: bytes, path: bytes, health: Health) -> HTTPStatus:
    answers = {b"/live": health.is_alive, b"/ready": health.is_ready}
    if path not in answers:
        return HTTPStatus.NOT_FOUND
    if method not in (b"GET", b"HEAD"):
        return HTTPStatus.METHOD_NOT_ALLOWED
    return HTTPStatus.OK if answers[path] else HTTPStatus.SERVICE_UNAVAILABLE
