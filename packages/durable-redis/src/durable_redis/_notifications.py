"""How an idle worker waits: on a notification list in Redis, which holds one token at most."""

from __future__ import annotations

import asyncio
import logging
import secrets
import time
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import TypeVar

from redis.exceptions import RedisClusterException, RedisError

from durable_redis._connection import packed
from durable_redis._schema import Layout
from durable_redis._server import Server

T = TypeVar("T")
logger = logging.getLogger("durable_redis")

_LONGEST, _SHORTEST = 10.0, 0.25  # seconds for which one read waits
_FIRST_PAUSE, _LONGEST_PAUSE = 0.05, 1.0  # seconds between two attempts to listen
_GOODBYE = 1.0  # seconds that closing may spend on waking other workers
_LONGEST_TIMER = 3_600.0
# seconds for which a partition is skipped after an error
_LEFT_ALONE, _LONGEST_LEFT_ALONE = 1.0, 30.0
# turns of the event loop in which taken workflows can start, before the next poll
_TURNS_FOR_OTHERS = 8
_ERRORS = (RedisError, RedisClusterException, OSError)


class Listener:
    """Listens while somebody waits, on one connection for each partition.

    `notifications` counts those received from each. `name` is that of a second list, by which
    others wake this listener alone. [AFF-FIRST]

    Whoever makes a workflow due puts the token into the list. A worker may die while it has the
    token, or while only it knows the next due time. So the others poll again after `block` seconds
    in any case.
    """

    def __init__(self, server: Server, layout: Layout, lease: timedelta) -> None:
        self._server, self._layout, self._keys = server, layout, layout.bells()
        self.block: float = max(min(_LONGEST, lease.total_seconds() / 4), _SHORTEST)
        self.name: str = secrets.token_hex(8)
        self.notifications: list[int] = [0] * len(self._keys)
        self._waiting: set[asyncio.Future[None]] = set()
        self._is_wanted = asyncio.Event()  # set while somebody waits
        self._listening: list[asyncio.Task[None] | None] = [None] * len(self._keys)

    def __repr__(self) -> str:
        return f"<Listener of {len(self._keys)} partitions, {len(self._waiting)} waiting>"

    async def wait(self, since: Sequence[int], seconds: float) -> None:
        """Returns when a notification came after `since`, or after so many seconds."""
        if list(since) != self.notifications:
            return
        loop = asyncio.get_running_loop()
        waiting: asyncio.Future[None] = loop.create_future()
        timer = loop.call_later(seconds, _wake, waiting)
        self._waiting.add(waiting)
        self._is_wanted.set()
        try:
            for partition, task in enumerate(self._listening):
                if task is None or task.done():
                    self._listening[partition] = asyncio.create_task(
                        self._listen(partition), name=f"durable-redis listener {partition}"
                    )
            await waiting
        finally:
            timer.cancel()
            self._waiting.discard(waiting)
            if not self._waiting:
                self._is_wanted.clear()

    async def _listen(self, partition: int) -> None:
        key, pause = self._keys[partition], _FIRST_PAUSE
        pop = packed("BLPOP", key + f":{self.name}:n".encode(), key, str(self.block))
        while True:
            try:
                connection = await self._server.own_connection(key, self.block)
                try:
                    while True:
                        await self._is_wanted.wait()
                        has_token = await connection.send(pop) is not None
                        pause = _FIRST_PAUSE
                        if has_token and not self._waiting:
                            await self._give_back(partition)
                        self._notify(partition)
                finally:
                    await connection.aclose()
            except _ERRORS:
                await sleep(pause)
                pause = min(pause * 2, _LONGEST_PAUSE)
            self._notify(partition)

    def _notify(self, partition: int) -> None:
        self.notifications[partition] += 1
        for waiting in self._waiting:
            _wake(waiting)
        self._waiting.clear()
        self._is_wanted.clear()  # a token that comes before somebody waits again is for others

    async def _give_back(self, partition: int) -> None:
        with suppress(*_ERRORS):  # then the token is lost, as with a worker that died
            await self._server.run("notify", self._layout.of_partition(partition))

    async def aclose(self) -> None:
        """Stops listening, and wakes another worker, which may not know the next due time."""
        listening = [
            (partition, task)
            for partition, task in enumerate(self._listening)
            if task and not task.done()
        ]
        left = {task for _, task in listening}
        while left:  # a client that loses a cancellation is cancelled again
            for task in left:
                task.cancel()
            _, left = await asyncio.wait(left, timeout=_GOODBYE)
        with suppress(TimeoutError):
            async with asyncio.timeout(_GOODBYE), asyncio.TaskGroup() as group:
                for partition, _ in listening:
                    group.create_task(self._give_back(partition))


def _wake(waiting: asyncio.Future[None]) -> None:
    if not waiting.done():
        waiting.set_result(None)


class Partitions:
    """Polls the partitions round-robin, and waits for a notification in between.

    Clauses: [SCH-NEXT-WAIT]

    A partition that returns an error is logged and skipped for a while, so that the workflows of
    the others continue.
    """

    def __init__(self, listener: Listener, count: int) -> None:
        self._listener, self._count = listener, count
        self._first = 0
        self._left_alone = [0.0] * count  # until when, in monotonic time
        self._for_how_long = [0.0] * count
        self._gave = False

    async def first(
        self,
        poll: Callable[[int], Awaitable[tuple[T | None, float | None]]],
        wait: float,
        nothing: T,
    ) -> T:
        """Returns the first result that any partition has, or `nothing` on timeout.

        `poll` returns that result, or `None` and the seconds until the next poll (`None`: only
        after a notification). A partition is polled once, and then when it is notified or its time
        has come. An error is raised when all of them had one.
        """
        deadline = time.monotonic() + wait
        if self._gave:
            self._gave = False
            for _ in range(_TURNS_FOR_OTHERS):
                await sleep(0)
        due, seen = [0.0] * self._count, list(self._listener.notifications)
        while True:
            self._first = (self._first + 1) % self._count
            error: Exception | None = None
            for partition in [*range(self._first, self._count), *range(self._first)]:
                if max(due[partition], self._left_alone[partition]) > time.monotonic():
                    continue
                try:
                    found, again = await poll(partition)
                except _ERRORS as raised:
                    error = raised
                    self._leave_alone(partition, raised)
                    continue
                self._left_alone[partition] = self._for_how_long[partition] = 0.0
                if found is not None:
                    self._gave = True
                    return found
                due[partition] = float("inf") if again is None else time.monotonic() + again
            if error is not None and all(self._left_alone):
                self._left_alone = [0.0] * self._count
                raise error
            left = deadline - time.monotonic()
            if left <= 0:
                return nothing
            next_look = min(map(max, due, self._left_alone)) - time.monotonic()
            await self._listener.wait(seen, min(left, max(next_look, 0.0005), _LONGEST_TIMER))
            for partition, count in enumerate(self._listener.notifications):
                if count != seen[partition]:
                    seen[partition], due[partition] = count, 0.0

    def _leave_alone(self, partition: int, error: Exception) -> None:
        seconds = min(max(self._for_how_long[partition] * 2, _LEFT_ALONE), _LONGEST_LEFT_ALONE)
        self._left_alone[partition], self._for_how_long[partition] = (
            time.monotonic() + seconds,
            seconds,
        )
        if self._count > 1:  # otherwise it is raised
            text = "no workflow of partition %d of %d can run: %s: %s; retrying in %.0f s"
            logger.warning(text, partition, self._count, type(error).__name__, error, seconds)
