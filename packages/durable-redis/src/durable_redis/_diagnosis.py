"""The checks of `durable doctor` on a store's servers, each with its remedy."""

from collections.abc import Iterator, Mapping
from typing import Literal

from redis.asyncio.cluster import RedisCluster
from redis.exceptions import NoPermissionError

from durable_redis._describe import (
    READ_ONLY,
    eviction_policy,
    explain_failing_flush,
    info,
    may_evict,
)
from durable_redis._schema import Layout
from durable_redis._server import Server

type Finding = tuple[Literal["good", "warning", "bad", "unknown"], str]

_NEARLY_FULL = 0.9  # the share of maxmemory above which the doctor warns
# Seconds without a report after which a replica counts as lost. It reports every second.
_LONGEST_LAG = 3


async def diagnose(server: Server, layout: Layout, *, retention: bool) -> list[Finding]:
    """Returns the findings of all primaries, without duplicates."""
    found = list[Finding]()
    for key in await server.key_of_each_node():
        fields = await info(server, key=key)
        found.append(_eviction(await eviction_policy(server, key), retention=retention))
        found.append(_role(fields))
        found += _memory(fields)
        found += _persistence(fields)
        found += _replicas(fields, server.replicas)
        if server.flushed and (problem := await explain_failing_flush(server, key)):
            found.append(("bad", problem))
        if fields.get("cluster_enabled") == "1" and not isinstance(server.client, RedisCluster):
            advice = "the store fails when its slot moves. Use redis+cluster:// and partitions="
            found.append(("warning", f"the server is a node of a cluster, so {advice}"))
    for partition in range(layout.partitions):
        found += await _scanning(server, layout.of_partition(partition)[0])
    for address in await server.find_silent_sentinels():
        remedy = "start it, or correct its address and credentials in the URL"
        found.append(("warning", f"the sentinel {address} does not report the primary: {remedy}"))
    return list(dict.fromkeys(found))


def _eviction(policy: str | None, *, retention: bool) -> Finding:
    if policy is None:
        remedy = "check that maxmemory-policy is noeviction, or grant this user INFO or CONFIG GET"
        return "unknown", f"whether the server evicts keys when its memory is full: {remedy}"
    if may_evict(policy, retention=retention):
        harm = "the server evicts workflows when its memory is full"
        return "bad", f"maxmemory-policy is {policy}, so {harm}: set it to noeviction"
    if policy != "noeviction":
        harm = (
            "a full server can evict locks and quotas that are unused since before version 0.13, "
            "finished workflows if workers have retention=, and the keys that keep a delete or an "
            "entry of a stream from being repeated after a lost connection"
        )
        return "warning", f"maxmemory-policy is {policy}, so {harm}: set it to noeviction"
    return "good", f"maxmemory-policy is {policy}: the server evicts no workflow"


async def _scanning(server: Server, key: bytes) -> list[Finding]:
    """Warns if this user may not run HSCAN, without which `lua/include/fields.lua` is slow."""
    try:
        await server.ask("HSCAN", key.decode(), "0", key=key)
    except NoPermissionError:
        harm = "the server stalls while it forgets the message ids of a busy workflow"
        return [("warning", f"this user may not run HSCAN, so {harm}: add +hscan to its ACL")]
    return []


def _role(fields: Mapping[str, str]) -> Finding:
    role = fields.get("role")
    if role is None:
        return (
            "unknown",
            "whether the server is a primary, and has memory left: grant this user INFO",
        )
    if role == "master":
        return "good", "the server is a primary"
    if fields.get("slave_read_only") == "0":
        return "bad", "the server is a replica, which loses what is written to it: use the primary"
    return "bad", READ_ONLY


def _replicas(fields: Mapping[str, str], needed: int) -> Iterator[Finding]:
    if not needed:
        return
    if "connected_slaves" not in fields:
        yield "unknown", f"whether replicas={needed} can be met: grant this user INFO"
        return
    listed = [fields.get(f"slave{number}", "") for number in range(int(fields["connected_slaves"]))]
    online = sum(map(_confirms_writes, listed))
    found = f"a primary has {online} working {'replica' if online == 1 else 'replicas'}"
    remedy = f"give each primary {needed + 1} replicas"
    if online < needed:
        yield "bad", f"{found}, so with replicas={needed} each write to it raises: {remedy}"
    elif online == needed:
        harm = f"with replicas={needed} each write raises after a failover, until a replica is back"
        yield "warning", f"{found}, so {harm}: {remedy}"
    else:
        yield "good", f"{found}: enough for replicas={needed}, also after a failover"


def _confirms_writes(replica: str) -> bool:
    """Returns whether a replica's line of INFO shows that it works.

    The lag counts too, because a replica on a lost machine stays "online" for a minute.
    """
    facts = dict(fact.split("=", 1) for fact in replica.split(",") if "=" in fact)
    return facts.get("state", "online") == "online" and int(facts.get("lag", 0)) <= _LONGEST_LAG


def _memory(fields: Mapping[str, str]) -> Iterator[Finding]:
    most = int(fields.get("maxmemory", 0))
    used = int(fields.get("used_memory", 0))
    if most and used > most * _NEARLY_FULL:
        evicts = fields.get("maxmemory_policy", "noeviction") != "noeviction"
        reaction = "evicts keys or refuses writes" if evicts else "refuses writes"
        found = f"the server uses {used / most:.0%} of maxmemory, and {reaction} at 100%"
        remedy = "raise it, or delete finished workflows with retention= or `durable sweep`"
        yield "bad" if used >= most else "warning", f"{found}: {remedy}"


def _persistence(fields: Mapping[str, str]) -> Iterator[Finding]:
    if "err" in (fields.get("aof_last_write_status"), fields.get("rdb_last_bgsave_status")):
        yield (
            "bad",
            "the server's last write to its disk failed: check its log and the free disk space",
        )
