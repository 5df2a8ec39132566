"""Checks the server behind a new connection, before that carries a script.

A server that has restarted, or has taken over in a failover, is only reached by a new connection.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol

from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import ResponseError

from durable_core.errors import Misconfigured
from durable_redis._connection import Reply, SharedConnection, flat, packed
from durable_redis._tasks import shielded


class Askable(Protocol):
    """Anything that can send a command about the server itself, such as INFO."""

    async def ask(self, *command: str, key: bytes = b"") -> Reply:
        """Sends a command; on a cluster to the node that has the key."""
        ...


# A check of a server. It raises `Misconfigured`, or returns whether the connection needs no further
# check.
type Check = Callable[[Askable], Awaitable[bool]]


class Refused(RedisConnectionError):
    """A store that is already open has connected to a server that fails its checks.

    It is not a `Misconfigured`, which would end a worker. A worker waits this out, like any outage.
    """


class ConnectionCheck:
    """Runs a check on each connection until it has passed.

    After a refusal, `look_again` finds out whether the keys have moved to another node. A refused
    node gets no script, so it cannot redirect one.
    """

    def __init__(self, check: Check, look_again: Callable[[], Awaitable[None]]) -> None:
        self._check = check
        self._look_again = look_again
        self._running: dict[SharedConnection, asyncio.Task[None]] = {}

    async def wait_for(self, connection: SharedConnection) -> None:
        """Waits until a connection has been checked. Concurrent callers share one check.

        Raises: `Refused`, and the errors of the connection.
        """
        if connection not in self._running:
            self._running[connection] = asyncio.create_task(
                self._run(connection), name="durable-redis server check"
            )
        await shielded(self._running[connection])

    async def _run(self, connection: SharedConnection) -> None:
        try:
            connection.is_checked = await self._check(_OneConnection(connection))
        except Misconfigured as refusal:
            await self._look_again()
            raise Refused(str(refusal)) from None
        except _NoLogin as failure:
            raise failure.error from None
        finally:
            self._running.pop(connection, None)


class _NoLogin(Exception):
    """Wraps a failed login, which a check would otherwise mistake for a forbidden command."""

    def __init__(self, error: ResponseError) -> None:
        super().__init__()
        self.error = error


class _OneConnection:
    def __init__(self, connection: SharedConnection) -> None:
        self._connection = connection

    async def ask(self, *command: str, key: bytes = b"") -> Reply:
        try:
            return flat(await self._connection.send(packed(*command)))
        except ResponseError as error:
            if self._connection.has_ended:
                raise _NoLogin(error) from None
            raise
