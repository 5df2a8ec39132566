"""The forked children and the clients, as the driver sees them. `forking.py` is the other end."""

import asyncio
import os
import signal
from asyncio.subprocess import Process
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from typing import Final

from conformance.faults.forking import PATIENCE

_LONGEST: Final = 2 * PATIENCE  # seconds; a writer that gets errors reports them sooner
_STARTS: Final = 3  # for which a writer is awaited; the first may have been in flight


@dataclass(slots=True)
class Writer:
    """A process that makes starts, and what it has reported.

    `started` has the workflows whose start has returned. `is_killed` is whether a fault did that.
    """

    name: str
    started: list[str] = field(default_factory=list[str])
    error: str = ""
    has_closed: bool = False
    is_killed: bool = False
    hangs: bool = False


@dataclass(slots=True)
class _Link:
    """A writer's connection, which ends with its process."""

    writer: Writer
    stream: asyncio.StreamWriter
    pid: int = 0
    has_ended: bool = False


class Writers:
    """The writers of one fault. Each is added to `noted` when it has ended."""

    def __init__(self, noted: list[Writer]) -> None:
        self.port = 0
        self._noted = noted
        self._links: dict[str, _Link] = {}
        self._changed = asyncio.Condition()

    @asynccontextmanager
    async def listening(self) -> AsyncGenerator[None]:
        """Takes reports during a block, and then kills whoever is left."""
        with closing(await asyncio.start_server(self._listen, "127.0.0.1")) as server:
            self.port = server.sockets[0].getsockname()[1]
            try:
                yield
            finally:
                for name in self._links:
                    self.kill(name)
                await self._until(lambda: all(link.has_ended for link in self._links.values()))

    async def _listen(self, lines: asyncio.StreamReader, stream: asyncio.StreamWriter) -> None:
        with closing(stream), suppress(ConnectionError):
            _, _, name = (await lines.readline()).decode().strip().partition(" ")
            if not name:
                return
            link = self._links[name] = _Link(Writer(name), stream)
            try:
                async for line in lines:
                    _note(link, line.decode().strip())
                    await self._tell()
            finally:
                link.has_ended = True
                if link.pid:  # or its parent was killed before the fork
                    self._noted.append(link.writer)
                await self._tell()

    async def _tell(self) -> None:
        async with self._changed:
            self._changed.notify_all()

    async def _until(self, seen: Callable[[], bool]) -> None:
        async with asyncio.timeout(_LONGEST), self._changed:
            await self._changed.wait_for(seen)

    async def until_connected(self, name: str) -> None:
        """Waits until a writer's process exists, or its parent has died in the fork."""

        def has_come() -> bool:
            link = self._links.get(name)
            return link is not None and (bool(link.pid) or link.has_ended)

        await self._until(has_come)

    async def until_forked(self, name: str, parent: Process) -> bool:
        """Waits for a child that was ordered. Returns false if its parent has ended before."""
        connected = asyncio.create_task(self.until_connected(name))
        ended = asyncio.create_task(parent.wait())
        try:
            await asyncio.wait([connected, ended], return_when=asyncio.FIRST_COMPLETED)
            if connected.done():
                connected.result()
        finally:
            connected.cancel()
            ended.cancel()
        return name in self._links

    async def until_all_have_written(self) -> None:
        """Waits until each writer has made some more starts, or has ended."""
        goals = {name: len(link.writer.started) + _STARTS for name, link in self._links.items()}
        await self._until_each(lambda writer: len(writer.started) >= goals.get(writer.name, 0))

    async def stop(self, *names: str) -> None:
        """Has these writers close their stores and exit, and waits for that."""
        for name in names:
            if not self._links[name].has_ended:
                with suppress(OSError):  # it has just ended
                    self._links[name].stream.write_eof()
        await self._until_each(lambda writer: writer.name not in names)

    async def stop_all(self) -> None:
        """Stops every writer."""
        await self.stop(*self._links)

    def kill(self, name: str) -> None:
        """Kills a writer, unless it has ended."""
        link = self._links.get(name)
        if link is not None and link.pid and not link.has_ended:
            link.writer.is_killed = True
            with suppress(ProcessLookupError):
                os.kill(link.pid, signal.SIGKILL)

    async def _until_each(self, is_ready: Callable[[Writer], bool]) -> None:
        """Waits until each writer is ready or has ended. One that takes too long hangs."""

        def awaited() -> list[Writer]:
            running = (link.writer for link in self._links.values() if not link.has_ended)
            return [writer for writer in running if not is_ready(writer)]

        try:
            await self._until(lambda: not awaited())
        except TimeoutError:
            for writer in awaited():
                writer.hangs = True
                self.kill(writer.name)


def _note(link: _Link, line: str) -> None:
    word, _, detail = line.partition(" ")
    match word:
        case "Process":
            link.pid = int(detail)
        case "Started":
            link.writer.started.append(detail)
        case "Failed":
            link.writer.error = detail
        case "Closed":
            link.writer.has_closed = True
        case _:
            raise ValueError(f"{link.writer.name} has reported {line!r}")
