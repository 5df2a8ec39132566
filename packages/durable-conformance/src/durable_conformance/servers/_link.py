"""One connection through the proxy: what it carries, counts and loses."""

import asyncio
import threading
from asyncio.tasks import sleep
from dataclasses import dataclass, field
from typing import Literal

LONGEST = 4_096  # the longest pattern, in bytes
_CHUNK = 65_536


@dataclass(slots=True, eq=False)
class Injection:
    """A fault to inject: lose the `left`-th matching request or its reply. `struck` is then set."""

    loses: Literal["request", "reply"]
    pattern: bytes
    left: int
    cut: bool
    struck: threading.Event = field(default_factory=threading.Event)


@dataclass(slots=True)
class ProxyState:
    """The settings and counters that a proxy's links share. Only its event loop writes them."""

    flowing: asyncio.Event
    injections: list[Injection]
    request_delay: float = 0.0
    reply_delay: float = 0.0
    round_trips: int = 0

    async def let_pass(self, delay: float) -> None:
        if delay:
            await sleep(delay)
        await self.flowing.wait()


class Link:
    """One client's connection, and the one to the server that belongs to it."""

    def __init__(self, state: ProxyState, client: Streams, server: Streams) -> None:
        self._state = state
        self._client, self._server = client, server
        self._asked = False  # whether the client has sent data since the server's last reply
        self._tail = b""  # the end of the current request, for patterns that span two chunks
        self._counted: list[Injection] = []  # the injections that have counted this request
        self._deaf = False
        self.is_silent = False
        self._swallowing: Injection | None = None
        self._pumps: tuple[asyncio.Task[None], ...] = ()

    async def carry(self) -> None:
        """Carries bytes both ways until one side is gone."""
        self._pumps = (
            asyncio.create_task(self._carry_requests()),
            asyncio.create_task(self._carry_replies()),
        )
        try:
            await asyncio.wait(self._pumps, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for pump in self._pumps:
                pump.cancel()
            await asyncio.wait(self._pumps)
            await _close(self._client)
            await _close(self._server)

    def abort(self) -> None:
        """Drops both connections, and with them what they still had to carry."""
        self._client.writer.transport.abort()
        self._server.writer.transport.abort()
        for pump in self._pumps:
            pump.cancel()

    async def _let_pass(self, delay: float) -> None:
        await self._state.let_pass(delay)
        if self.is_silent:
            await asyncio.Event().wait()  # hangs until `abort` cancels this task

    async def _carry_requests(self) -> None:
        while chunk := await _read(self._client):
            injection = None if self._deaf else self._struck_by(chunk)
            if injection is not None and injection.loses == "request":
                injection.struck.set()
                if injection.cut:
                    return self.abort()
                self._deaf = True
            if self._deaf:
                continue
            self._swallowing = injection or self._swallowing
            await self._let_pass(self._state.request_delay)
            await _write(self._server, chunk)
        await self._let_pass(self._state.request_delay)

    async def _carry_replies(self) -> None:
        while chunk := await _read(self._server):
            if self._swallowing is not None:
                self._swallowing.struck.set()
                if self._swallowing.cut:
                    return self.abort()
                continue
            if self._asked:
                self._state.round_trips += 1
                self._asked, self._tail = False, b""
                self._counted.clear()
            await self._let_pass(self._state.reply_delay)
            await _write(self._client, chunk)
        await self._let_pass(self._state.reply_delay)

    def _struck_by(self, chunk: bytes) -> Injection | None:
        """Scans a chunk of a request, and removes and returns the injection that it triggers."""
        window = self._tail + chunk
        self._asked, self._tail = True, window[-LONGEST:]
        for injection in self._state.injections:
            if injection in self._counted or injection.pattern not in window:
                continue
            self._counted.append(injection)
            injection.left -= 1
            if injection.left == 0:
                self._state.injections.remove(injection)
                return injection
        return None


@dataclass(frozen=True, slots=True)
class Streams:
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter


async def _read(side: Streams) -> bytes:
    try:
        return await side.reader.read(_CHUNK)
    except OSError:
        return b""


async def _write(side: Streams, chunk: bytes) -> None:
    side.writer.write(chunk)
    try:
        await side.writer.drain()
    except OSError:
        return  # the next read notices the closed connection


async def _close(side: Streams) -> None:
    side.writer.close()
    try:
        await side.writer.wait_closed()
    except OSError:
        return
