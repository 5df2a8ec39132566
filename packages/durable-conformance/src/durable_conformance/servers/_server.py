"""The base class of a dedicated test server, which can be killed, stopped and paused."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from types import TracebackType
from typing import Self
from urllib.parse import urlsplit

from durable_conformance.servers._find import Kind
from durable_conformance.servers._ports import free_port
from durable_conformance.servers._units import DidNotStart, Unit

_READY_SECONDS = 60.0
_STOP_SECONDS = 30.0
_LOOK_SECONDS = 0.005
_PORT_TRIES = 10


@dataclass(frozen=True, slots=True)
class Address:
    """Where a server is, whether the tests started it or not.

    Args:
        kind: what it is: `postgres`, `redis`, `valkey`, `pgbouncer`, `redis-cluster` or
            `valkey-cluster`.
        url: how to reach it.
        version: the version that it reports.
        origin: where it came from, for messages.
    """

    kind: str
    url: str
    version: str
    origin: str

    @property
    def port(self) -> int:
        """The port in the URL."""
        return urlsplit(self.url).port or 0


class Server(ABC):
    """A server that belongs to the test.

    It runs when the context manager that gave it enters, and is gone when that exits.
    """

    def __init__(
        self, kind: Kind, url: str, origin: str, unit: Unit, settings: Mapping[str, str]
    ) -> None:
        self.kind, self.url, self.origin = kind, url, origin
        self.settings = dict(settings)
        """The settings that it was started with, beside its own defaults."""
        self._unit = unit

    def __repr__(self) -> str:
        state = (
            f"pid {pids[0]}"
            if (pids := self.pids)
            else "running"
            if self.running
            else "not running"
        )
        return f"<{type(self).__name__} {self.url} from {self.origin}, {state}>"

    def __enter__(self) -> Self:
        """Returns itself."""
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Stops the server, and removes its data."""
        self.remove()

    @property
    def version(self) -> str:
        """The version that the server reports."""
        return self._version()

    @property
    def address(self) -> Address:
        """The server's kind, URL and version, as a plain value."""
        return Address(self.kind, self.url, self.version, self.origin)

    @property
    def port(self) -> int:
        """Its port of 127.0.0.1. It keeps it when it is started again."""
        return urlsplit(self.url).port or 0

    @property
    def running(self) -> bool:
        """Whether the server is running, which includes being paused."""
        return self._unit.exited() is None

    @property
    def pids(self) -> tuple[int, ...]:
        """Its processes, the server's first; none if it is not running or in a container."""
        return self._unit.pids()

    def start(self) -> None:
        """Starts it on the data it has, and returns when it is ready.

        Raises:
            DidNotStart: it ended, or did not answer within a minute.
            RuntimeError: it runs.
        """
        if self.running:
            raise RuntimeError(f"{self!r} cannot be started: it runs already")
        self._unit.start()
        self._wait_until_ready()

    def stop(self) -> None:
        """Shuts the server down gracefully, so that it flushes its data, and waits for its end."""
        self._unit.end(_STOP_SECONDS)

    def kill(self) -> None:
        """Kills the server and all its children with SIGKILL.

        Returns when they are gone.
        """
        self._unit.kill()

    def restart(self) -> None:
        """Shuts the server down gracefully, if it runs, and starts it again."""
        self.stop()
        self.start()

    def pause(self) -> None:
        """Stops it and all its children with SIGSTOP.

        It hangs, connections stay open and the port still accepts.
        """
        self._unit.pause()

    def resume(self) -> None:
        """Resumes it after `pause`."""
        self._unit.resume()

    @contextmanager
    def paused(self) -> Generator[None]:
        """Pauses it for as long as the block runs."""
        self.pause()
        try:
            yield
        finally:
            self.resume()

    def remove(self) -> None:
        """Ends it permanently and removes its data. Does nothing the second time."""
        self._unit.remove()

    @abstractmethod
    def _version(self) -> str: ...

    @abstractmethod
    def _answers(self) -> bool:
        """Returns whether this server, and not another one on its port, is ready."""

    def _wait_until_ready(self) -> None:
        deadline = time.monotonic() + _READY_SECONDS
        while not self._answers():
            if (end := self._unit.exited()) is not None:
                raise DidNotStart(f"{self.kind} from {self.origin}", end, self._unit.log())
            if time.monotonic() > deadline:
                raise DidNotStart(
                    f"{self.kind} from {self.origin}",
                    f"no answer in {_READY_SECONDS:.0f} s",
                    self._unit.log(),
                )
            time.sleep(_LOOK_SECONDS)


def start_on_free_port[AnyServer: Server](make: Callable[[int], AnyServer]) -> AnyServer:
    """Makes and starts a server; tries another port if somebody else took the free one."""
    for left in reversed(range(_PORT_TRIES)):
        server = make(free_port())
        try:
            server.start()
        except DidNotStart as error:
            server.remove()
            if not error.port_taken or not left:
                raise
        except BaseException:
            server.remove()
            raise
        else:
            return server
    raise AssertionError("the last try returns or raises")


def wait_until(seen: Callable[[], bool], what: str, seconds: float = _READY_SECONDS) -> None:
    """Polls `seen` until it returns true.

    Raises:
        TimeoutError: it did not within `seconds`.
    """
    deadline = time.monotonic() + seconds
    while not seen():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not within {seconds:.0f} s")
        time.sleep(_LOOK_SECONDS)
