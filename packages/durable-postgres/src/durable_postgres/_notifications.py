"""Wakes waiting calls: directly in this process, and by NOTIFY in others.

A NOTIFY may get lost, so waiting calls also poll.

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
POLL_WITH_LISTEN, POLL_WITHOUT_LISTEN = 5.0, 0.5
_PROBE = 2.0  # seconds that the first hint to ourselves may take
_AGAIN = 5.0  # seconds before listening is tried again
_GAP = 0.002  # seconds between two hints
_LAST = 1.0  # seconds that the last hint may take
_LEAST = 3  # connections that a pool must have for one to listen
_NAMED = 100  # topics that one hint names at most; with more it wakes everybody

READY = "ready"


@dataclass(slots=True)
class Topic:
    """Something to wait for: the number of its notifications, and who waits for the next."""

    notifications: int = 0
    users: int = 0
    sleepers: set[asyncio.Future[None]] = field(default_factory=set[asyncio.Future[None]])


class Notifier:
    """Wakes takers when work may be due, and watchers when their workflow may have ended.

    A notification wakes the calls that wait in this process. Other processes get a hint after the
    commit; one hint may cover many notifications.
    """

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._me = secrets.token_hex(8)
        self._topics: dict[str, Topic] = {}
        self._pending: set[str] = set()
        self._sending: asyncio.Task[None] | None = None
        self._listening: asyncio.Task[None] | None = None
        self.is_listening: bool = False

    def __repr__(self) -> str:
        return f"<Notifier, {'listening' if self.is_listening else 'polling'}>"

    @property
    def poll(self) -> float:
        """Seconds between two looks at most."""
        return POLL_WITH_LISTEN if self.is_listening else POLL_WITHOUT_LISTEN

    def ready(self) -> None:
        """Wakes takers, after a commit that may have made something due."""
        self._notify(READY)

    def ended(self, workflow: str) -> None:
        """Wakes watchers of a workflow, after a commit that may have ended it."""
        self._notify(topic_of(workflow))

    def published(self, workflow: str) -> None:
        """Wakes readers of a workflow's stream, after a commit that added to it."""
        self._notify(stream_of(workflow))

    def notify_all(self) -> None:
        """Wakes all who wait, here and in other processes."""
        self._wake_named("*")
        self._send_later("*")

    async def _channel(self) -> str:
        """Returns the name of the NOTIFY channel that all users of this schema share."""
        return (
            "durable_"
            + hashlib.sha256((await self._connections.located()).encode()).hexdigest()[:16]
        )

    def _notify(self, name: str) -> None:
        self._wake(name)
        self._send_later(name)

    @contextmanager
    def topic(self, name: str) -> Generator[Topic]:
        """Counts the notifications of a topic from here on."""
        topic = self._topics.setdefault(name, Topic())
        topic.users += 1
        try:
            yield topic
        finally:
            topic.users -= 1
            if not topic.users:
                del self._topics[name]

    async def wait(self, topic: Topic, mark: int, seconds: float) -> None:
        """Waits for a notification after `mark`, at most `seconds` or until the next poll."""
        if topic.notifications == mark and seconds > 0:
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
            topic.notifications += 1
            for sleeper in topic.sleepers:
                if not sleeper.done():
                    sleeper.set_result(None)

    def _send_later(self, name: str) -> None:
        self._pending.add(name)
        if self._sending is None or self._sending.done():
            self._sending = asyncio.get_running_loop().create_task(self._send())

    async def _send(self) -> None:
        while self._pending:
            names, self._pending = self._pending, set()
            payload = "*" if "*" in names or len(names) > _NAMED else " ".join(sorted(names))
            try:
                await self._connections.call(
                    sql.NOTIFY, (await self._channel(), f"{self._me} {payload}")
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
                        await self._receive(connection)
                    finally:
                        self.is_listening = False
                        await _unlisten(connection)
        except (psycopg.Error, PoolTimeout):
            pass
        await asyncio.sleep(_AGAIN)

    async def _receive(self, connection: Connection) -> None:
        channel = await self._channel()
        await connection.execute(f"LISTEN {channel}".encode())
        await self._connections.call(sql.NOTIFY, (channel, self._me))
        async for _ in connection.notifies(timeout=_PROBE, stop_after=1):
            self.is_listening = True
            self._wake_named("*")  # what was sent before we listened
        while self.is_listening:
            async for notice in connection.notifies():
                sender, _, payload = notice.payload.partition(" ")
                if sender != self._me:
                    self._wake_named(payload)

    def _wake_named(self, payload: str) -> None:
        for name in tuple(self._topics) if payload == "*" else payload.split():
            self._wake(name)


async def _unlisten(connection: Connection) -> None:
    """Stops listening on a connection before somebody else uses it."""
    try:
        await connection.execute(b"UNLISTEN *")
    except psycopg.Error:
        close(connection)


async def is_pooled(connection: Connection) -> bool:
    """Says whether the connection goes through a pooler, which shares its server process."""
    ((server,),) = await fetched(connection, b"SELECT pg_backend_pid()", ())
    return server != connection.info.backend_pid


def topic_of(workflow: str) -> str:
    """Returns the topic of those who wait for a workflow's end: a short hash of its id."""
    return hashlib.blake2b(workflow.encode(), digest_size=8).hexdigest()


def stream_of(workflow: str) -> str:
    """Returns the topic of a stream's readers, which differs from that of the workflow's end."""
    return hashlib.blake2b(workflow.encode(), digest_size=8, person=b"stream").hexdigest()
