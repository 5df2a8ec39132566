"""Refuses a server that would lose workflows, before a store's first call and after an outage."""

import shlex
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import cast

from redis.asyncio.cluster import RedisCluster
from redis.asyncio.connection import SSLConnection
from redis.asyncio.sentinel import SentinelConnectionPool
from redis.exceptions import BusyLoadingError

from durable_core.backend import risks
from durable_redis._connection_check import Askable
from durable_redis._describe import (
    EARLY_FLUSH,
    eviction_policy,
    has_append_only_file,
    ignores_flush,
    info,
    may_evict,
)
from durable_redis._schema import Layout
from durable_redis._server import Client, Server


@dataclass(frozen=True, slots=True)
class RiskCheck:
    """Checks each primary that has a partition. A server that hides its settings passes."""

    server: Server
    layout: Layout
    has_retention: bool = False
    accepts_evictions: bool = False

    def put_before(self, next_check: Callable[[], Awaitable[None]]) -> None:
        """Makes the server's calls wait for this check, and then for the next, which may write."""

        async def check() -> None:
            await self._run()
            await next_check()

        self.server.check_first(check)

    async def _run(self) -> None:
        rules = _Rules(
            self.server.client, self.server.flushed, self.has_retention, self.accepts_evictions
        )
        keys = [key for key, _ in self.layout.written]
        await self._check_node(rules, keys[0])  # this also finds the nodes of a cluster
        for key in self.server.one_key_per_node(keys)[1:]:
            await self._check_node(rules, key)
        self.server.check_later_connections(rules.check_connection)

    async def _check_node(self, rules: _Rules, key: bytes) -> None:
        await rules.check(self.server, key, await self._read_when_loaded(key))

    async def _read_when_loaded(self, key: bytes) -> Mapping[str, str]:
        """Returns the fields of INFO, once the server has loaded its data.

        While a server loads its append-only file, INFO says that it has none.
        """
        fields = await info(self.server, key=key)
        while fields.get("loading") == "1":
            # Waits for the load: like any call, this is retried for a limited time.
            await self.server.send("EXISTS", key)
            fields = await info(self.server, key=key)
        return fields


@dataclass(frozen=True, slots=True)
class _Rules:
    """What a store asks of its servers, given the risks that were accepted at its first call."""

    client: Client
    is_flushed: bool
    has_retention: bool
    accepts_evictions: bool
    evictions: risks.Guard = field(default_factory=lambda: risks.Guard("evictions"))
    volatile: risks.Guard = field(default_factory=lambda: risks.Guard("volatile-redis"))

    async def check(self, server: Askable, key: bytes, fields: Mapping[str, str]) -> None:
        """Raises `Misconfigured` for a key's server, of which INFO has returned `fields`."""
        await self._refuse_evictions(server, key, fields)
        await self._refuse_volatile(server, key, fields)
        await self._refuse_early_flush(server, key, fields)

    async def check_connection(self, server: Askable) -> bool:
        """Checks the server of a new connection. Returns false if it is too early to tell."""
        fields = await info(server)
        if fields.get("loading") == "1":
            raise BusyLoadingError("the server is loading its data")
        # Do not judge a replica: it refuses the script anyway, and has no append-only file while it
        # copies its primary.
        if fields.get("role") == "slave":
            return False
        await self.check(server, b"", fields)
        return True

    async def _refuse_evictions(
        self, server: Askable, key: bytes, fields: Mapping[str, str]
    ) -> None:
        if self.accepts_evictions:
            return
        policy = fields.get("maxmemory_policy") or await eviction_policy(server, key)
        if policy is None or not may_evict(policy, retention=self.has_retention):
            return
        command = _advise(self.client, "CONFIG SET maxmemory-policy noeviction")
        cause = "" if may_evict(policy, retention=False) else "with retention= "
        self.evictions.refuse(
            f"the server's maxmemory-policy is {policy}, so {cause}it evicts workflows when its "
            f"memory is full. Run {command}, and put that setting into its configuration. If a "
            "cache needs that policy, give the store a separate server"
        )

    async def _refuse_volatile(
        self, server: Askable, key: bytes, fields: Mapping[str, str]
    ) -> None:
        if await has_append_only_file(server, key, fields) != "no":
            return
        self.volatile.refuse(
            "this Redis has no append-only file, so a crash would lose workflows. (If a restart "
            "has already lost some, first copy the server's folder, because the next command "
            "replaces an earlier file.) Run "
            f"{_advise(self.client, 'CONFIG SET appendonly yes')} now, without a restart "
            "(in Docker: `docker exec CONTAINER redis-cli CONFIG SET appendonly yes`). Once `INFO "
            "persistence` shows an aof_base_size above 0, also add `--appendonly yes` to the "
            "server's command or `appendonly yes` to its configuration, and in Docker keep the "
            "volume of /data. Keep that order, or the server restarts empty"
        )

    async def _refuse_early_flush(
        self, server: Askable, key: bytes, fields: Mapping[str, str]
    ) -> None:
        if not self.is_flushed or await ignores_flush(server, key, fields) != "yes":
            return
        command = _advise(self.client, "CONFIG SET appendfsync always no-appendfsync-on-rewrite no")
        self.volatile.refuse(
            f"{EARLY_FLUSH}. Run {command}, and put those settings into its configuration, or omit "
            "flushed=True"
        )


def _advise(client: Client, command: str) -> str:
    """Returns how to run a command on the store's servers."""
    if isinstance(client, RedisCluster):
        return _command_line(["--cluster", "call", "HOST:PORT"], command)
    pool = client.connection_pool
    if isinstance(pool, SentinelConnectionPool):
        line = _command_line(["-h", "HOST", "-p", "PORT"], command)
        return f"{line} for the primary and each replica"
    settings = cast("Mapping[str, object]", pool.connection_kwargs)  # redis-py leaves this untyped
    if "path" in settings:
        return _command_line(["-s", settings["path"]], command)
    address = ["-h", settings.get("host", "localhost"), "-p", settings.get("port", 6379)]
    has_tls = issubclass(pool.connection_class, SSLConnection)
    return _command_line([*address, "--tls"] if has_tls else address, command)


def _command_line(options: Sequence[object], command: str) -> str:
    words = ["redis-cli", *map(str, options), *command.split()]
    return f"`{shlex.join(words)}`"
