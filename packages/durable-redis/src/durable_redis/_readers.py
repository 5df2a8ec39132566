"""How readers wait for the entries of streams."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import cast

from redis.exceptions import RedisClusterException, RedisError

from durable_redis._coding import parts, text
from durable_redis._connection import Reply
from durable_redis._server import LISTENING, Server

_OWN_CONNECTIONS = 100  # so many readers may each block on a connection of their own
# Seconds for which a shared read blocks. A new reader has to wait for the next one.
_SHARED_READ = 0.5
# Seconds between two shared reads, for each stream. A read names all streams, so this keeps its
# share of the CPU the same for any number of them.
_PAUSE_PER_STREAM = 0.000_1
_ERRORS = (RedisError, RedisClusterException, OSError)


class Readers:
    """Gives the first readers a connection each; the others share one for each partition.

    Clauses: [STR-READ]
    """

    def __init__(self, server: Server, partitions: int) -> None:
        self._server = server
        self._idle = list(range(_OWN_CONNECTIONS))
        self._shared = [SharedRead(server, partition) for partition in range(partitions)]

    async def wait(self, partition: int, stream: bytes, after: int, seconds: float) -> None:
        """Returns when a stream has an entry after a number, when time is up, or sooner."""
        if not self._idle:
            return await self._shared[partition].wait(stream, after, seconds)
        number = self._idle.pop()
        try:
            await self._server.listen(f"reader {number}", {stream: after}, min(seconds, LISTENING))
        except _ERRORS:
            await sleep(min(seconds, _SHARED_READ))  # the caller's next read raises the error
        finally:
            self._idle.append(number)


class SharedRead:
    """One blocking read for many streams of a partition."""

    def __init__(self, server: Server, partition: int) -> None:
        self._server, self._name = server, f"readers of {partition}"
        # for each stream: its readers, each with the number of the last entry that it has
        self._waiting: dict[bytes, dict[asyncio.Future[None], int]] = {}
        self._reading: asyncio.Task[None] | None = None

    async def wait(self, stream: bytes, after: int, seconds: float) -> None:
        """Returns when a stream has an entry after a number, when time is up, or sooner."""
        woken: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        readers = self._waiting.setdefault(stream, {})
        readers[woken] = after
        if self._reading is None or self._reading.done():
            self._reading = self._server.background(self._read(), f"durable-redis {self._name}")
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await woken
        finally:
            del readers[woken]
            if not readers:
                del self._waiting[stream]

    async def _read(self) -> None:
        try:
            while self._waiting:
                after = {stream: min(readers.values()) for stream, readers in self._waiting.items()}
                reply = await self._server.listen(self._name, after, _SHARED_READ)
                for stream, number in _first_entries(reply).items():
                    self._wake(stream, number)
                await sleep(len(after) * _PAUSE_PER_STREAM)
        except _ERRORS:
            await sleep(_SHARED_READ)  # each reader's next read raises the error
        finally:
            for stream in self._waiting:
                self._wake(stream, float("inf"))

    def _wake(self, stream: bytes, number: float) -> None:
        """Wakes the readers of a stream that do not have the entry with this number."""
        for woken, after in self._waiting.get(stream, {}).items():
            if after < number and not woken.done():
                woken.set_result(None)


def _first_entries(reply: Reply) -> dict[bytes, int]:
    """Returns the number of the first entry of each stream in a reply of XREAD."""
    # a map in RESP3, a list of pairs in RESP2
    streams = cast("Mapping[bytes, Reply] | Sequence[tuple[bytes, Reply]]", reply or ())
    return {
        stream: int(text(parts(parts(entries)[0])[0]).partition("-")[0])
        for stream, entries in dict(streams).items()
    }
