"""Which node of a cluster has which slots.

The store asks by itself. redis-py asks one node after the other, in some versions without a
timeout, so that a single silent node would hold up every call.
"""

import asyncio
import random
from asyncio.tasks import sleep
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from typing import cast
from weakref import WeakKeyDictionary

from redis import exceptions
from redis.asyncio.cluster import ClusterNode, RedisCluster
from redis.crc import REDIS_CLUSTER_HASH_SLOTS, key_slot
from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import RedisClusterException, RedisError, SlotNotCoveredError

from durable_redis._connection import Reply, Route, SharedConnection, packed
from durable_redis._primaries import Background, Primaries

_HEAD_START = 0.25  # seconds that a node has to reply before the next one is asked too
_ALL_ASKED = 2.0  # seconds within which every node is asked, however many there are
_WHILE_SILENT = 0.5  # seconds between two checks whether a silent primary has been replaced
_ERRORS = (RedisError, RedisClusterException, OSError)

# In a reply of CLUSTER SLOTS: the first and the last slot, the primary, and its replicas.
type _Member = tuple[bytes | None, int, *tuple[object, ...]]
type _Range = tuple[int, int, *tuple[_Member, ...]]


class Cluster(Primaries):
    """The primaries of a cluster, each named `host:port`."""

    def __init__(self, client: RedisCluster, background: Background) -> None:
        self._settings = client.nodes_manager
        self._background = background
        self._given = [node.name for node in (*client.startup_nodes, *client.get_nodes())]
        self._members: list[str] = []  # all nodes, including the replicas
        self._owners: dict[int, str] = {}  # the primary of each slot
        self._silent: set[str] = set()
        self._routes: WeakKeyDictionary[Route, str] = WeakKeyDictionary()
        self._connections: dict[str, SharedConnection] = {}
        self._reading: asyncio.Task[None] | None = None

    def route_to(self, node: str) -> Route:
        """Returns a route to a node. It is closed if the node stops answering and is replaced."""
        host, _, port = node.rpartition(":")
        settings = ClusterNode(host, int(port), **self._settings.connection_kwargs)
        made = settings.connection_class(**settings.connection_kwargs)
        route = Route(made, on_timeout=partial(self._note_silence, node))
        self._routes[route] = node
        return route

    async def node_of(self, key: bytes) -> str:
        """Returns the primary of a key's slot, or any primary for an empty key."""
        if not self._owners:
            await self._read_slots()
        slot = key_slot(key) if key else min(self._owners)
        if slot not in self._owners:
            raise SlotNotCoveredError(f"no node of the cluster has slot {slot}")
        return self._owners[slot]

    async def key_of_each_node(self) -> list[bytes]:
        """Returns a key for each primary that has slots."""
        if not self._owners:
            await self._read_slots()
        wanted = set(self._owners.values())
        keys = dict[str, bytes]()
        for number in count():
            key = b"%d" % number
            if node := self._owners.get(key_slot(key)):
                keys.setdefault(node, key)
            if keys.keys() == wanted:
                break
        return list(keys.values())

    def one_key_per_node(self, keys: Sequence[bytes]) -> list[bytes]:
        """Returns the first of the keys for each primary, by the slots that were read last."""
        by_node = dict[str | None, bytes]()
        for key in keys:
            by_node.setdefault(self._owners.get(key_slot(key)), key)
        return list(by_node.values())

    def is_silent(self, node: str) -> bool:
        """Whether a connection to a primary has timed out, and it has not replied since."""
        return node in self._silent

    async def look_again(self) -> None:
        """Reads the slots, and keeps the known ones if no node replies."""
        if self._owners:  # if none are known, the retried call reads them
            with suppress(*_ERRORS):
                await self._read_slots()

    async def aclose(self) -> None:
        """Closes the connections on which the slots are read."""
        for connection in self._connections.values():
            await connection.aclose()

    # Reading the slots

    async def _read_slots(self) -> None:
        """Reads which node has which slots. Callers share one read, which survives cancellation."""
        if self._reading is None or self._reading.done():
            self._reading = self._background(self._take_first_reply(), "durable-redis slots")
        reading = self._reading
        await asyncio.wait((reading,))
        if reading.cancelled():
            raise RedisConnectionError("the store was closed before the call")
        reading.result()

    async def _take_first_reply(self) -> None:
        unasked = self._nodes_to_ask()
        head_start = min(_HEAD_START, _ALL_ASKED / len(unasked))
        asked = dict[asyncio.Future[Reply], str]()
        errors = dict[str, Exception]()
        while unasked or asked:
            if unasked:
                node = unasked.pop(0)
                asked[self._ask(node)] = node
            replies, _ = await asyncio.wait(
                asked, timeout=head_start if unasked else None, return_when=asyncio.FIRST_COMPLETED
            )
            for reply in replies:
                node = asked.pop(reply)
                try:
                    return self._adopt(reply.result(), node)
                except _ERRORS as error:
                    errors[node] = error
        node, first = next(iter(errors.items()))
        raise _error_class_for(first)(
            f"Redis Cluster cannot be connected: no node reports the slots ({node}: {first})"
        ) from first

    def _nodes_to_ask(self) -> list[str]:
        """Returns the nodes to ask for the slots, in random order, with the silent ones last.

        The order varies because a node that is cut off from the others knows of no failover.
        """
        members = random.sample(self._members, len(self._members))
        return sorted(dict.fromkeys([*members, *self._given]), key=self.is_silent)

    def _ask(self, node: str) -> asyncio.Future[Reply]:
        if node not in self._connections or self._connections[node].has_ended:
            self._connections[node] = SharedConnection(self.route_to(node))
        return self._connections[node].send(packed("CLUSTER", "SLOTS"))

    def _adopt(self, reply: Reply, sender: str) -> None:
        owners = dict[int, str]()
        members = set[str]()
        for first, last, *shard in cast("Sequence[_Range]", reply):  # as CLUSTER SLOTS replies
            primary, *replicas = [self._name_of(member, sender) for member in shard]
            owners.update(dict.fromkeys(range(first, last + 1), primary))
            members.update([primary, *replicas])
        needed = REDIS_CLUSTER_HASH_SLOTS if self._settings.require_full_coverage else 1
        if len(owners) < needed:
            raise SlotNotCoveredError(
                f"only {len(owners)} of {REDIS_CLUSTER_HASH_SLOTS} slots are covered"
            )
        self._owners, self._members = owners, list(members)

    def _name_of(self, member: _Member, sender: str) -> str:
        announced, port, *_ = member
        # a node without a host is reached at the host of the one that was asked
        host = announced.decode() if announced else sender.rpartition(":")[0]
        host, port = self._settings.remap_host_port(host, port)
        return f"{host}:{port}"

    # Handling a primary that does not answer

    def _note_silence(self, node: str) -> None:
        if node not in self._silent and node in self._owners.values():
            self._silent.add(node)
            _ = self._background(self._watch_silent(node), f"durable-redis silence of {node}")

    async def _watch_silent(self, node: str) -> None:
        """Returns when a node responds again, or has been replaced. Then its calls are rerouted."""
        try:
            probe = self._ask(node)
            while node in self._owners.values():
                await asyncio.wait((probe,), timeout=_WHILE_SILENT)
                if probe.done():
                    if probe.exception() is None:
                        return
                    await sleep(_WHILE_SILENT)
                    probe = self._ask(node)
                await self.look_again()
            for route, target in list(self._routes.items()):
                if target == node:
                    route.cut()
        finally:
            self._silent.discard(node)


def _error_class_for(cause: Exception) -> type[RedisClusterException]:
    """Returns the error class that redis-py would use. Its newer versions have one for outages."""
    is_lost = isinstance(cause, (RedisConnectionError, exceptions.TimeoutError, OSError))
    is_denied = isinstance(cause, (exceptions.AuthenticationError, exceptions.AuthorizationError))
    if is_lost and not is_denied:
        return getattr(exceptions, "RedisClusterUnreachableError", RedisClusterException)
    return RedisClusterException
