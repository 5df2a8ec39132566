"""Which server has a key, and connections to that server."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Sequence

from redis.asyncio import Redis
from redis.asyncio.connection import AbstractConnection

from durable_redis._connection import Route

# Runs a coroutine in a named task, until it ends or the store is closed.
type Background = Callable[[Coroutine[object, object, None], str], asyncio.Task[None]]

ONLY_NODE = ""


class Primaries(ABC):
    """The servers that take a store's writes. Each is a node with a name."""

    @abstractmethod
    def route_to(self, node: str) -> Route:
        """Returns what a new connection to a node needs."""

    async def node_of(self, key: bytes) -> str:
        """Returns the node that has a key, or any node for an empty key."""
        return ONLY_NODE

    async def key_of_each_node(self) -> list[bytes]:
        """Returns a key for each node."""
        return [b""]

    def one_key_per_node(self, keys: Sequence[bytes]) -> list[bytes]:
        """Returns the first of the keys for each node that has any."""
        return [keys[0]]

    def is_silent(self, node: str) -> bool:
        """Whether a node does not answer, so that polling it would only delay the other nodes."""
        return False

    async def look_again(self) -> None:
        """Finds out whether keys have moved, before a call is retried."""
        return

    async def aclose(self) -> None:
        """Closes the connections that were needed to find the nodes."""
        return


class OneServer(Primaries):
    """The server that a client connects to."""

    def __init__(self, client: Redis) -> None:
        self._client = client

    def route_to(self, node: str) -> Route:
        """Returns a route with the client's own address and settings."""
        return Route(connection_like(self._client))


def connection_like(client: Redis) -> AbstractConnection:
    """Returns a connection with the settings of a client's pool, which is not taken out of it."""
    return client.connection_pool.make_connection()  # type: ignore[no-any-return, no-untyped-call]
