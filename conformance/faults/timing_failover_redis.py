"""An application goes on when a Redis replica takes over. `pytest -s` prints the tallies."""

import time

import pytest

from conformance.faults.exports import QUEUES
from conformance.faults.failover import SLOTS, Report, run_through
from durable_conformance import servers
from durable_conformance.servers import RedisServer

RECOVERY = 30.0  # seconds after the promotion
LEASE = 60.0  # for which a run that was in flight may wait too, such as the schedule's own

pytestmark = pytest.mark.parametrize("fault", ["killed", "silent", "planned"])


async def test_with_sentinel(fault: str) -> None:
    """The first sentinel of the URL is lost with the primary."""
    with servers.sentinel(down_after_ms=5000) as watched:

        def fail_over() -> None:
            _replicate_everything(watched.primary, watched.replica)
            if fault == "planned":  # with paused writes, as the guide teaches it
                watched.sentinels[0].call("SENTINEL", "FAILOVER", watched.name)
            else:
                _lose(watched.primary, fault)
                _lose(watched.sentinels[0], fault)
            _wait_for_promotion(watched.replica)

        hosts = ",".join(f"{host}:{port}" for host, port in watched.addresses)
        report = await run_through(f"redis+sentinel://{hosts}/{watched.name}/0", fail_over)
    _check(f"Sentinel, {fault}", report)


async def test_on_a_cluster(fault: str) -> None:
    """The primary is the first node of the URL."""
    with servers.redis_cluster(node_timeout_ms=15_000) as cluster:  # the default of Redis
        primary = cluster.owner("{durable:0}")
        replica = cluster.replicas[cluster.masters.index(primary)]

        def fail_over() -> None:
            if fault == "planned":
                replica.call("CLUSTER", "FAILOVER")
            else:
                _replicate_everything(primary, replica)
                _lose(primary, fault)
            _wait_for_promotion(replica)

        url = f"redis+cluster://127.0.0.1:{primary.port},127.0.0.1:{replica.port}"
        report = await run_through(url, fail_over, partitions=6)
    _check(f"Cluster, {fault}", report)


def _replicate_everything(primary: RedisServer, replica: RedisServer) -> None:
    """Pauses the writes and lets the replica catch up, so that any loss is the store's fault."""
    primary.call("CLIENT", "PAUSE", 120_000, "WRITE")
    written = int(primary.info("replication")["master_repl_offset"])
    deadline = time.monotonic() + 60
    while int(replica.info("replication")["slave_repl_offset"]) < written:
        assert time.monotonic() < deadline, "the replica did not catch up"
        time.sleep(0.01)


def _lose(server: RedisServer, fault: str) -> None:
    {"killed": server.kill, "silent": server.pause}[fault]()


def _wait_for_promotion(replica: RedisServer) -> None:
    deadline = time.monotonic() + 120
    while replica.info("replication")["role"] != "master":
        assert time.monotonic() < deadline, "the replica was not promoted"
        time.sleep(0.1)


def _check(title: str, report: Report) -> None:
    print(f"\n{title}: {report}")
    assert report.is_complete, str(report)
    assert report.most_slots <= SLOTS
    for kind, standstill in report.standstills.items():
        allowed = RECOVERY if kind in (*QUEUES, "saga") else RECOVERY + LEASE
        assert standstill < report.failover + allowed, str(report)
