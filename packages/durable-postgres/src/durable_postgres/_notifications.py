"""Wakes those who wait: in this process at once, in others by NOTIFY, which may get lost, so they
also poll.

Clauses: [SCH-NEXT-WAIT]
"""

from __future__ import annotations

import asyncio
import hashlib
import secrets
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass, field

import psycopg
from psycopg_pool import PoolTimeout

from durable_postgres import sql
from durable_postgres._connection import Connections
from durable_postgres._driver import Connection, close, fetched

# seconds between two looks, where hints arrive and where they do not
TOLD_POLL, UNTOLD_POLL = 5.0, 0.5
_PROBE = 2.0  # seconds that the first hint to ourselves may take
_AGAIN = 5.0  # seconds before listening is tried again
_GAP = 0.002  # seconds between two hints
_LAST = 1.0  # seconds that the last hint may take
_LEAST = 3  # connections that a pool must have for one to listen
_NAMED = 100  # topics that one hint names at most; with more it wakes everybody

READY = "ready"


@dataclass(slots=True)
class Topic:
    """What somebody here waits for: how often it was rung, and who sleeps until it is."""

    rings: int = 0
    users: int = 0
    sleepers: set[asyncio.Future[None]] = field(default_factory=set[asyncio.Future[None]])


class Bell:
    """Wakes takers when something may have become due, and watchers when their workflow may have
    ended.

    A ring wakes the calls that wait in this process. Other processes get a hint after the commit;
    one hint may cover many rings.
    """

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._me = secrets.token_hex(8)
        self._topics: dict[str, Topic] = {}
        self._owed: set[str] = set()
        self._sending: asyncio.Task[None] | None = None
        self._listening: asyncio.Task[None] | None = None
        self.told: bool = False

    def __repr__(self) -> str:
        return f"<Bell, {'told' if self.told else 'not told'}>"

    @property
    def poll(self) -> float:
        """Seconds between two looks at most."""
        return TOLD_POLL if self.told else UNTOLD_POLL

    def ready(self) -> None:
        """Wakes takers, after a commit that may have made something due."""
        self._ring(READY)

    def ended(self, workflow: str) -> None:
        """Wakes watchers of a workflow, after a commit that may have ended it."""
        self._ring(topic_of(workflow))

    def published(self, workflow: str) -> None:
        """Wakes readers of a workflow's stream, after a commit that added to it."""
        self._ring(stream_of(workflow))

    def everybody(self) -> None:
        """Wakes all who wait, here and in other processes."""
        self._told("*")
        self._owe("*")

    async def _channel(self) -> str:
        """Returns the name of the NOTIFY channel that all users of this schema share."""
        return (
            "durable_"
            + hashlib.sha256((await self._connections.located()).encode()).hexdigest()[:16]
        )

    def _ring(self, name: str) -> None:
        self._wake(name)
        self._owe(name)

    @contextmanager
    def topic(self, name: str) -> Generator[Topic]:
        """Counts the rings of a topic from here on."""
        topic = self._topics.setdefault(name, Topic())
        topic.users += 1
        try:
            yield topic
        finally:
            topic.users -= 1
            if not topic.users:
                del self._topics[name]

    async def heard(self, topic: Topic, mark: int, seconds: float) -> None:
        """Returns after a ring since the mark, or after so many seconds, or when it is time to
        look.
        """
        if topic.rings == mark and seconds > 0:
            self._listen_if_possible()
            sleeper: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            topic.sleepers.add(sleeper)
            try:
                async with asyncio.timeout(min(seconds, self.poll)):
                    await sleeper
            except TimeoutError:
                pass
            finally:
                topic.sleepers.discard(sleeper)

    async def aclose(self) -> None:
        """Sends the pending hints, and stops listening."""
        if self._sending is not None and not self._sending.done():
            await asyncio.wait((self._sending,), timeout=_LAST)
        for task in (self._listening, self._sending):
            # a client that loses a cancellation is asked again
            while task is not None and not task.done():
                task.cancel()
                await asyncio.wait((task,), timeout=_LAST)
        self._listening = self._sending = None

    def _wake(self, name: str) -> None:
        topic = self._topics.get(name)
        if topic is not None:
            topic.rings += 1
            for sleeper in topic.sleepers:
                if not sleeper.done():
                    sleeper.set_result(None)

    def _owe(self, name: str) -> None:
        self._owed.add(name)
        if self._sending is None or self._sending.done():
            self._sending = asyncio.get_running_loop().create_task(self._send())

    async def _send(self) -> None:
        while self._owed:
            names, self._owed = self._owed, set()
            said = "*" if "*" in names or len(names) > _NAMED else " ".join(sorted(names))
            try:
                await self._connections.call(
                    sql.NOTIFY, (await self._channel(), f"{self._me} {said}")
                )
            except (psycopg.Error, PoolTimeout):
                return  # a hint: whoever waits looks by itself
            await asyncio.sleep(_GAP)

    def _listen_if_possible(self) -> None:
        if self._connections.pool.max_size >= _LEAST and (
            self._listening is None or self._listening.done()
        ):
            self._listening = asyncio.get_running_loop().create_task(self._listen())

    async def _listen(self) -> None:
        """Holds one connection that listens, as long as hints arrive on it."""
        try:
            async with self._connections.connection() as connection:
                if not await is_pooled(connection):
                    try:
                        await self._hear(connection)
                    finally:
                        self.told = False
                        await _silent(connection)
        except (psycopg.Error, PoolTimeout):
            pass
        await asyncio.sleep(_AGAIN)

    async def _hear(self, connection: Connection) -> None:
        channel = await self._channel()
        await connection.execute(f"LISTEN {channel}".encode())
        await self._connections.call(sql.NOTIFY, (channel, self._me))
        async for _ in connection.notifies(timeout=_PROBE, stop_after=1):
            self.told = True
            self._told("*")  # what was rung before we listened
        while self.told:
            async for notice in connection.notifies():
                sender, _, said = notice.payload.partition(" ")
                if sender != self._me:
                    self._told(said)

    def _told(self, said: str) -> None:
        for name in tuple(self._topics) if said == "*" else said.split():
            self._wake(name)


async def _silent(connection: Connection) -> None:
    """Stops listening on a connection before somebody else uses it."""
    try:
        await connection.execute(b"UNLISTEN *")
    except psycopg.Error:
        close(connection)


async def is_pooled(connection: Connection) -> bool:
    """Says whether the connection goes through a pooler, which may give its server process to
    another client next.
    """
    ((server,),) = await fetched(connection, b"SELECT pg_backend_pid()", ())
    return server != connection.info.backend_pid


def topic_of(workflow: str) -> str:
    """Returns the topic of those who wait for a workflow's end: a short hash of its id."""
    return hashlib.blake2b(workflow.encode(), digest_size=8).hexdigest()


def stream_of(workflow: str) -> str:
    """Returns the topic of those who read a workflow's stream, and need not hear that it has
    ended.
    """
    return hashlib.blake2b(workflow.encode(), digest_size=8, person=b"stream").hexdigest()
