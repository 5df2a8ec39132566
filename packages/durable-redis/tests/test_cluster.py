# pyright: reportUnknownMemberType=false, reportUnknownLambdaType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""A real cluster: slots that move, masters that die, shards that are away, and partitions over all
of them.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from datetime import timedelta

import pytest
from claiming import claimed
from redis.asyncio.cluster import RedisCluster
from redis.cluster import LoadBalancingStrategy
from redis.crc import key_slot
from redis.exceptions import RedisClusterException, RedisError, ResponseError
from redis.exceptions import TimeoutError as RedisTimeoutError

from durable_conformance.proxy import Proxy
from durable_conformance.servers import Cluster, RedisServer, redis_cluster
from durable_conformance.servers.fixtures import or_say_so
from durable_core.contract import Pass
from durable_core.errors import EffectTorn, Misconfigured
from durable_redis import LuaEffect, RedisCheckpointer, RedisDurable, RedisScheduler, _server, open

HOUR = timedelta(hours=1)
NOW = timedelta(0)
SECOND = timedelta(seconds=1)
AWAY = (RedisError, RedisClusterException, OSError)


@pytest.fixture
def namespace() -> str:
    """Always the same, so that the slots are too. Each test has its own cluster."""
    return "shop"


@pytest.fixture
async def durable(own_redis_cluster: Cluster, namespace: str) -> AsyncIterator[RedisDurable]:
    """A store with six partitions on a cluster of the test's own."""
    async with _opened(own_redis_cluster, namespace) as store:
        yield store


def _opened(cluster: Cluster, namespace: str, replicas: int = 0) -> RedisDurable:
    return open(
        cluster.url.replace("redis://", "redis+cluster://"),
        namespace=namespace,
        partitions=6,
        replicas=replicas,
    )


def _owner(durable: RedisDurable, cluster: Cluster, workflow: str) -> RedisServer:
    """The master that has a workflow's slot."""
    return cluster.owner(durable._layout.names(workflow)[0])


def _names(count: int = 40) -> Iterator[str]:
    return (f"w{number}" for number in range(count))


async def _finish_all(durable: RedisDurable, wanted: set[str]) -> dict[str, int]:
    """Begin and finish until all are finished; gives how often each step ran, as Redis has counted
    it.
    """
    done = set[str]()
    async with asyncio.timeout(60):
        while done != wanted:
            try:
                for turn in await durable.begin(SECOND, HOUR, limit=4):
                    workflow = turn.holder.workflow
                    count = LuaEffect(
                        "redis.call('INCR', KEYS[1]) return '1'",
                        [durable.hash_key(workflow, workflow)],
                    )
                    await durable.checkpointer.transact(turn.holder, "step", count)
                    await durable.finish(turn, workflow)
                    done.add(workflow)
            except AWAY:
                await asyncio.sleep(0.1)
                for workflow in wanted - done:
                    try:
                        if await durable.result(workflow) is not None:
                            done.add(workflow)
                    except AWAY:
                        continue
    counts = dict[str, int]()
    for workflow in wanted:
        count = await durable._server.read("GET", _counter(durable, workflow).encode())
        counts[workflow] = int(_text(count or b"0"))
    return counts


@pytest.mark.slow
async def test_workflows_spread_over_the_masters(
    durable: RedisDurable, own_redis_cluster: Cluster
) -> None:
    """Forty workflows in six partitions use every master, and all are finished once. [DUR-BEGIN]"""
    wanted = set(_names())
    assert len({_owner(durable, own_redis_cluster, workflow).port for workflow in wanted}) >= 2
    for workflow in wanted:
        await durable.arrive(workflow, "input", 1)
    assert set((await _finish_all(durable, wanted)).values()) == {1}
    assert len(await durable.workflows(state="finished", limit=100)) == 40


@pytest.mark.slow
async def test_a_master_fails_over_while_workflows_run(
    lose: Callable[[RedisServer], None], durable: RedisDurable, own_redis_cluster: Cluster
) -> None:
    """Its workflows go on at its replica, which has no scripts; those of the others do not wait for
    it.

    Clauses: [ANY-REPEAT]
    """
    wanted = set(_names())
    for workflow in wanted:
        await durable.arrive(workflow, "input", 1)
    victim = _owner(durable, own_redis_cluster, "w0")
    working = asyncio.create_task(_finish_all(durable, wanted))
    await asyncio.sleep(0.05)
    await asyncio.to_thread(lose, victim)
    counts = await working
    # A write may be acknowledged and lost with its master: then the workflow was finished from the
    # records that were left.
    assert set(counts.values()) <= {0, 1}


@pytest.mark.slow
async def test_workflows_elsewhere_go_on_while_a_shard_is_away(
    lose: Callable[[RedisServer], None], durable: RedisDurable, own_redis_cluster: Cluster
) -> None:
    """With a shard wholly away, without its replica, everything else finishes. [DUR-BEGIN]"""
    wanted = set(_names())
    for workflow in wanted:
        await durable.arrive(workflow, "input", 1)
    for node in own_redis_cluster.nodes:
        node.call("CONFIG", "SET", "cluster-require-full-coverage", "no")
    victim = _owner(durable, own_redis_cluster, "w0")
    elsewhere = {
        workflow
        for workflow in wanted
        if _owner(durable, own_redis_cluster, workflow) is not victim
    }
    place = own_redis_cluster.masters.index(victim)
    for server in (own_redis_cluster.replicas[place], victim):
        await asyncio.to_thread(lose, server)
    assert 0 < len(elsewhere) < len(wanted)
    done = set[str]()
    async with asyncio.timeout(60):
        while done != elsewhere:
            for turn in await durable.begin(SECOND, HOUR, limit=4):
                await durable.finish(turn, 1)
                done.add(turn.holder.workflow)


@pytest.mark.slow
async def test_a_slot_moves_while_workflows_run(
    durable: RedisDurable, own_redis_cluster: Cluster
) -> None:
    """A half-migrated slot is tried again and never Fenced; every step is recorded once, in order.

    Clauses: [CKP-RECORD-ONCE]
    """
    await durable.arrive("w", "input", 1)
    source = _owner(durable, own_redis_cluster, "w")
    target = next(server for server in own_redis_cluster.masters if server is not source)
    (turn,) = await durable.begin(SECOND, HOUR)

    async def record() -> None:
        for number in range(60):
            await durable.checkpointer.record(turn.holder, f"k{number}", number)
            await asyncio.sleep(0.005)

    working = asyncio.create_task(record())
    await asyncio.to_thread(
        _move, own_redis_cluster, source, target, key_slot(durable._layout.names("w")[0])
    )
    async with asyncio.timeout(30):
        await working
    assert list(await durable.checkpointer.load("w")) == [
        "input",
        *(f"k{number}" for number in range(60)),
    ]
    assert (await durable.finish(turn, "done")).first
    assert _owner(durable, own_redis_cluster, "w") is target


def _move(cluster: Cluster, source: RedisServer, target: RedisServer, slot: int) -> None:
    """Move a slot key by key, as redis-cli does."""
    for _ in _moving(cluster, source, target, slot):
        pass


def _moving(
    cluster: Cluster, source: RedisServer, target: RedisServer, slot: int
) -> Iterator[None]:
    """Moves a slot, and yields before the first key and after each key."""
    ids = {server: _text(server.call("CLUSTER", "MYID")) for server in (source, target)}
    target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", ids[source])
    source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", ids[target])
    yield
    while keys := source.call("CLUSTER", "GETKEYSINSLOT", slot, 1):
        assert isinstance(keys, list)
        key = keys[0]
        assert isinstance(key, bytes)
        source.call("MIGRATE", "127.0.0.1", target.port, key, 0, 5000)
        yield
    for server in (target, source, *cluster.masters):
        server.call("CLUSTER", "SETSLOT", slot, "NODE", ids[target])


def _text(reply: object) -> str:
    assert isinstance(reply, bytes)
    return reply.decode()


@pytest.mark.slow
async def test_partitions_must_be_given(own_redis_cluster: Cluster) -> None:
    """On a cluster the number is a decision: 1 keeps everything on one node.

    Clients that read from replicas are refused.
    """
    async with RedisCluster.from_url(own_redis_cluster.url) as client:
        with pytest.raises(Misconfigured, match="partitions="):
            RedisDurable(client)
    async with RedisCluster.from_url(
        own_redis_cluster.url, load_balancing_strategy=LoadBalancingStrategy.ROUND_ROBIN
    ) as lagging:
        with pytest.raises(Misconfigured, match="replicas"):
            RedisCheckpointer(lagging, partitions=1)


@pytest.mark.slow
async def test_another_node_answers_for_one_that_is_down(
    lose: Callable[[RedisServer], None], own_redis_cluster: Cluster, namespace: str
) -> None:
    """A URL that names several nodes opens the store though the first of them is away."""
    await asyncio.to_thread(lose, own_redis_cluster.replicas[0])
    hosts = ",".join(
        f"127.0.0.1:{node.port}"
        for node in (own_redis_cluster.replicas[0], *own_redis_cluster.masters)
    )
    async with open(f"redis+cluster://{hosts}", namespace=namespace, partitions=3) as durable:
        for workflow in _names(6):
            assert (await durable.arrive(workflow, "input", 1)).first


@pytest.mark.slow
async def test_a_silent_primary_is_not_polled_until_it_responds(
    patient_cluster: Cluster, namespace: str
) -> None:
    """Each poll would keep the worker from the other partitions for two timeouts."""
    url = patient_cluster.url.replace("redis://", "redis+cluster://") + "?socket_timeout=1"
    async with open(url, namespace=namespace, partitions=1) as durable:
        with _owner(durable, patient_cluster, "w").paused():
            with pytest.raises(RedisTimeoutError):
                await durable.begin(NOW, HOUR)
            with pytest.raises(RedisTimeoutError, match=r"the node .* does not respond"):
                await durable.begin(NOW, HOUR)
        await durable.arrive("w", "input", 1)
        assert await _finish_all(durable, {"w"}) == {"w": 1}


@pytest.mark.slow
async def test_the_addresses_of_nodes_are_remapped_as_the_client_says(namespace: str) -> None:
    with redis_cluster(masters=1, replicas=0) as cluster, Proxy(cluster.url) as proxy:
        client = RedisCluster.from_url(cluster.url, address_remap=lambda to: (to[0], proxy.port))
        fault = proxy.lose_reply(b"EVAL")
        async with RedisDurable(client, namespace=namespace, partitions=1):
            assert fault.struck


@pytest.mark.slow
async def test_a_split_pair_spreads_over_partitions(
    own_redis_cluster: Cluster, namespace: str
) -> None:
    """With a scheduler beside it, it is a SplitDurable that works on a cluster.

    Clauses: [DUR-SPLIT-ORDER]
    """
    from durable_split import SplitDurable

    async with RedisCluster.from_url(own_redis_cluster.url) as client:
        checkpointer = RedisCheckpointer(client, namespace=namespace, partitions=3)
        scheduler = RedisScheduler(client, namespace=namespace, partitions=3)
        split = SplitDurable(checkpointer, scheduler)
        for workflow in _names(6):
            await split.arrive(workflow, "input", 1)
        done = set[str]()
        async with asyncio.timeout(20):
            while len(done) < 6:
                for turn in await split.begin(SECOND, HOUR):
                    await split.finish(turn, 1)
                    done.add(turn.holder.workflow)
        await scheduler.aclose()
        await checkpointer.aclose()


@pytest.fixture
def patient_cluster() -> Iterator[Cluster]:
    """A cluster that never replaces a master by itself, however busy the machine is."""
    with or_say_so(
        redis_cluster(
            config={"cluster-replica-no-failover": "yes", "cluster-require-full-coverage": "no"}
        )
    ) as made:
        yield made


async def _until(is_true: Callable[[], object]) -> None:
    async with asyncio.timeout(30):
        while not is_true():  # noqa: ASYNC110 - only the server knows
            await asyncio.sleep(0.005)


async def _count(durable: RedisDurable, holder: Pass, key: str) -> object:
    """Applies an effect, and returns how many effects the workflow has had."""
    source = "redis.call('INCR', KEYS[1]) return redis.call('GET', KEYS[1])"
    return await durable.checkpointer.transact(
        holder, key, LuaEffect(source, [_counter(durable, holder.workflow)])
    )


def _counter(durable: RedisDurable, workflow: str) -> str:
    return durable.hash_key(workflow, workflow)


def _slot(durable: RedisDurable, workflow: str) -> int:
    return key_slot(_counter(durable, workflow).encode())


def _shard(durable: RedisDurable, cluster: Cluster) -> tuple[RedisServer, RedisServer]:
    """The master that has the workflow `w`, and its replica."""
    master = cluster.owner(_counter(durable, "w"))
    return master, cluster.replicas[cluster.masters.index(master)]


@pytest.mark.slow
async def test_a_planned_failover_loses_nothing(patient_cluster: Cluster, namespace: str) -> None:
    """A pass writes all the time.

    It keeps its claim, and each effect is applied once. [CKP-TRANSACT-ONCE]
    """
    async with _opened(patient_cluster, namespace) as durable:
        holder, (master, replica) = await claimed(durable), _shard(durable, patient_cluster)
        counts = [await _count(durable, holder, "before")]
        replica.call("CLUSTER", "FAILOVER")
        while master.info("replication")["role"] == "master":
            counts.append(await _count(durable, holder, f"k{len(counts)}"))
        counts.append(await _count(durable, holder, "after"))
        assert counts == list(range(1, len(counts) + 1))
        assert list((await durable.checkpointer.load("w")).values()) == counts


@pytest.mark.slow
async def test_with_replicas_a_lost_master_loses_nothing_that_was_acknowledged(
    lose: Callable[[RedisServer], None], patient_cluster: Cluster, namespace: str
) -> None:
    """The write that the replica did not get is the one that raised an error.

    Clauses: [CKP-RECORD-DURABLE]
    """
    async with _opened(patient_cluster, namespace, replicas=1) as durable:
        holder, (master, replica) = await claimed(durable), _shard(durable, patient_cluster)
        await _count(durable, holder, "acknowledged")
        _disconnect(replica)
        with pytest.raises(RedisError, match="0 of 1 replicas"):
            await _count(durable, holder, "lost")
        lose(master)
        replica.call("CLUSTER", "FAILOVER", "TAKEOVER")
        assert await durable.checkpointer.load("w") == {"acknowledged": 1}


@pytest.mark.slow
async def test_a_subscriber_follows_a_failover(
    lose: Callable[[RedisServer], None], patient_cluster: Cluster, namespace: str
) -> None:
    """Its store makes no other call by which it could notice."""
    async with _opened(patient_cluster, namespace) as durable:
        master, replica = _shard(durable, patient_cluster)
        reading = asyncio.create_task(durable.checkpointer.published("w", wait=HOUR))
        await _until(lambda: master.info("clients")["blocked_clients"] == "1")
        lose(master)
        replica.call("CLUSTER", "FAILOVER", "TAKEOVER")
        url = f"redis+cluster://127.0.0.1:{master.port},127.0.0.1:{replica.port}"
        async with open(url, namespace=namespace, partitions=6) as later:
            await later.checkpointer.publish(await claimed(later), "progress", ["half"])
        assert [entry.value for entry in await reading] == ["half"]


def _disconnect(replica: RedisServer) -> None:
    """Stops replication. The wrong password keeps the replica from connecting again."""
    replica.call("CONFIG", "SET", "masterauth", "wrong")
    replica.call("CLIENT", "KILL", "TYPE", "master")


@pytest.mark.slow
async def test_a_write_that_waits_for_a_replica_follows_a_failover(
    patient_cluster: Cluster, namespace: str
) -> None:
    """The old master ends the wait with an error, and the store asks the new one. [ANY-REPEAT]"""
    async with _opened(patient_cluster, namespace, replicas=1) as durable:
        holder, (master, replica) = await claimed(durable), _shard(durable, patient_cluster)
        await _count(durable, holder, "before")
        durable._server._wait = 3.0  # the failover has to begin in it, also on a busy machine
        _disconnect(replica)
        writing = asyncio.create_task(_count(durable, holder, "during"))
        await _until(lambda: master.info("clients")["blocked_clients"] == "1")
        replica.call("CLUSTER", "FAILOVER", "TAKEOVER")
        # the old master may need more than a second to become its replica
        with suppress(RedisTimeoutError):
            await writing
        assert await durable.checkpointer.load("w") == {"before": 1, "during": 2}


@pytest.mark.slow
async def test_every_node_forgets_its_scripts(
    durable: RedisDurable, own_redis_cluster: Cluster
) -> None:
    """The store sends them again to each node, and the caller sees no error."""
    holders = [await claimed(durable, workflow) for workflow in _names()]
    for count in (1, 2):
        assert {await _count(durable, holder, f"k{count}") for holder in holders} == {count}
        for node in own_redis_cluster.nodes:
            node.call("SCRIPT", "FLUSH")
    assert all(
        "errorstat_NOSCRIPT" in _owner(durable, own_redis_cluster, one).info("errorstats")
        for one in _names()
    )


@pytest.mark.slow
async def test_calls_wait_while_their_slot_is_half_moved(
    durable: RedisDurable, own_redis_cluster: Cluster
) -> None:
    """After each key that moves, a write and a read begin.

    None takes a key that has moved for a missing one. [ANY-REPEAT]
    """
    holder, (source, _) = await claimed(durable), _shard(durable, own_redis_cluster)
    target = next(server for server in own_redis_cluster.masters if server is not source)
    await _count(durable, holder, "before")
    writes, reads = list[asyncio.Task[object]](), list[asyncio.Task[dict[str, object]]]()
    async with asyncio.TaskGroup() as group:
        for _ in _moving(own_redis_cluster, source, target, _slot(durable, "w")):
            source.call("CONFIG", "RESETSTAT")
            writes.append(group.create_task(_count(durable, holder, f"k{len(writes)}")))
            reads.append(group.create_task(durable.checkpointer.load("w")))
            await _until(
                lambda: source.info("errorstats").keys() & {"errorstat_TRYAGAIN", "errorstat_ASK"}
            )
    assert {write.result() for write in writes} == set(range(2, len(writes) + 2))
    assert all(read.result()["before"] == 1 for read in reads)


@pytest.mark.slow
async def test_with_replicas_a_slot_that_moved_does_not_stop_the_others(
    patient_cluster: Cluster, namespace: str
) -> None:
    """Two partitions share the connection to a node, and the one that used it first moves away."""
    async with _opened(patient_cluster, namespace, replicas=1) as durable:
        workflows = {_slot(durable, workflow): workflow for workflow in _names()}.values()
        owners = {
            workflow: patient_cluster.owner(_counter(durable, workflow)) for workflow in workflows
        }
        source = max(patient_cluster.masters, key=list(owners.values()).count)
        target = next(server for server in patient_cluster.masters if server is not source)
        moves, stays, *_ = (workflow for workflow in workflows if owners[workflow] is source)
        await durable.arrive(moves, "input", 1)
        _move(patient_cluster, source, target, _slot(durable, moves))
        for workflow in (stays, moves):
            assert (await durable.arrive(workflow, "answer", 1)).first


@pytest.mark.slow
async def test_an_effect_cannot_use_an_undeclared_key_of_another_slot(
    durable: RedisDurable, own_redis_cluster: Cluster
) -> None:
    """It fails like any other effect, whether that slot is on the same node or on another.

    Clauses: [CKP-TRANSACT-TORN]
    """
    holder, store = await claimed(durable), durable.checkpointer
    foreign = {
        own_redis_cluster.owner(key): key
        for key in _names()
        if key_slot(key.encode()) != _slot(durable, "w")
    }
    assert len(foreign) == 3
    write, refusal = "redis.call('INCR', ARGV[1])", "same slot|non local key"
    for node, key in foreign.items():
        with pytest.raises(ResponseError, match=refusal):
            await store.transact(holder, key, LuaEffect(write, [], [key]))
        assert key not in await store.load("w")
        with pytest.raises(EffectTorn, match=refusal):
            await store.transact(
                holder,
                key,
                LuaEffect(f"redis.call('INCR', KEYS[1]) {write}", [_counter(durable, "w")], [key]),
            )
        assert node.call("GET", key) is None


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["killed", "silent", "wrong password", "no cluster"])
async def test_without_a_usable_node_the_error_has_the_class_that_redis_py_raises(
    own_redis: RedisServer, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    monkeypatch.setattr(_server, "PATIENCE", 0.0)
    address = f"127.0.0.1:{own_redis.port}"
    if fault == "killed":
        own_redis.kill()
    elif fault == "silent":
        own_redis.pause()
        address += "?socket_timeout=0.1&socket_connect_timeout=0.1"
    elif fault == "wrong password":
        address = f"app:wrong@{address}"
    with pytest.raises(RedisClusterException) as expected:
        async with RedisCluster.from_url(f"redis://{address}"):
            pass
    with pytest.raises(RedisClusterException) as raised:
        async with open(f"redis+cluster://{address}", partitions=1):
            pass
    assert raised.type is expected.type
