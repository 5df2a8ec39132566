# pyright: reportUnknownMemberType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""What `replicas=` and `flushed=` acknowledge is there, whoever wrote it; and what need not last
does not wait.
"""

import asyncio
import re
from datetime import timedelta

import pytest
from redis.asyncio import Redis
from redis.exceptions import ResponseError
from redis.exceptions import TimeoutError as RedisTimeoutError

from durable_conformance.servers import Replicated, redis
from durable_core.errors import Misconfigured
from durable_redis import open

HOUR = timedelta(hours=1)
SECOND = timedelta(seconds=1)
NOW = timedelta(0)


async def test_a_wait_for_replicas(own_redis_replica: Replicated, namespace: str) -> None:
    """With `replicas` a write returns when the replica has it, and says so when it has not; so does
    another's repeat of it.
    """
    url = own_redis_replica.primary.url
    async with (
        open(url, namespace=namespace, replicas=1, lease=SECOND) as durable,
        open(url, namespace=namespace, replicas=1, lease=SECOND) as other,
    ):
        patient = open(url, namespace=namespace, replicas=1)
        patient._server._wait = 60.0  # no option gives a replica more than a second
        async with patient, asyncio.TaskGroup() as group:
            for number in range(20):
                group.create_task(patient.checkpointer.supply("w", f"k{number}", number))
        async with Redis.from_url(own_redis_replica.replica.url) as replica:
            assert await replica.llen(durable._layout.names("w")[1].decode()) == 20
        own_redis_replica.link.freeze()
        for store in (durable, other):
            with pytest.raises(RedisTimeoutError, match="0 of 1 replicas"):
                await store.checkpointer.supply("w", "late", 1)
        assert (await durable.checkpointer.load("w"))["late"] == 1


async def test_passes_go_on_without_the_replica(
    own_redis_replica: Replicated, namespace: str
) -> None:
    """Nobody is blamed for a replica that is away: turns are begun, renewed and handed back.

    Clauses: [DUR-BEGIN]
    """
    async with open(
        own_redis_replica.primary.url, namespace=namespace, replicas=1, lease=SECOND
    ) as durable:
        await durable.arrive("w", "input", 1)
        own_redis_replica.link.freeze()
        for _ in range(3):
            (turn,) = await durable.begin(HOUR, HOUR)
            assert await durable.renew(turn) is not None
            assert (turn.delivery.attempt, turn.delivery.lapses) == (1, 0)
            await durable.hand_back(turn, NOW)


async def verdicts_on_replicas(url: str, replicas: int) -> list[str]:
    async with open(url, replicas=replicas) as store:
        return [verdict for verdict, said in await store.diagnose() if "replicas=" in said]


@pytest.mark.slow
async def test_the_diagnosis_asks_for_a_spare_replica(own_redis_replica: Replicated, lose) -> None:
    primary = own_redis_replica.primary

    async def until(verdict: str) -> None:
        async with asyncio.timeout(30):
            while await verdicts_on_replicas(primary.url, 1) != [verdict]:  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    await until("warning")
    with redis(config={"replicaof": f"127.0.0.1 {primary.port}"}) as second:
        await until("good")
        lose(second)
        lose(own_redis_replica.replica)
        await until("bad")


async def test_the_diagnosis_counts_replicas_only_if_writes_wait_for_them(own_redis) -> None:
    assert await verdicts_on_replicas(own_redis.url, 0) == []
    assert await verdicts_on_replicas(own_redis.url, 1) == ["bad"]
    own_redis.call("ACL", "SETUSER", "default", "-info")
    assert await verdicts_on_replicas(own_redis.url, 1) == ["unknown"]


async def test_a_wait_for_the_disk(namespace: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """With `flushed` a write returns when it is on the disk, and fails where nothing goes there.

    Clauses: [DUR-DESCRIBE]
    """
    monkeypatch.setenv("DURABLE_ACCEPT", "volatile-redis")  # the server may be a Valkey
    with redis(appendfsync="everysec", at_least="7.2") as server:
        async with open(server.url, namespace=namespace, flushed=True) as durable:
            await durable.arrive("w", "input", 1)
            assert server.info("commandstats")["cmdstat_waitaof"].startswith("calls=")
            said = await durable.describe()
            survives = "yes" if server.kind == "redis" else "no"
            assert (said.survives_kill, said.survives_power_cut) == (survives, survives)
            server.call("CONFIG", "SET", "appendonly", "no")
            with pytest.raises(ResponseError, match="WAITAOF"):
                await durable.checkpointer.supply("w", "k", 1)
            assert (await durable.describe()).survives_power_cut == "no"


async def test_a_server_that_hides_its_version_may_not_wait_for_the_disk(namespace):
    """Clauses: [DUR-DESCRIBE]"""
    with redis(appendfsync="everysec", at_least="7.2") as server:
        server.call("ACL", "SETUSER", "poor", "on", ">x", "~*", "&*", "+@all", "-config", "-info")
        url = server.url.replace("redis://", "redis://poor:x@")
        async with open(url, namespace=namespace, flushed=True) as durable:
            said = await durable.describe()
    assert (said.survives_kill, said.survives_power_cut) == ("unknown", "unknown")


@pytest.mark.parametrize(("appendfsync", "survives"), [("everysec", "no"), ("always", "yes")])
async def test_valkey_is_only_as_safe_as_its_own_setting(
    namespace, monkeypatch, appendfsync, survives
):
    """It answers WAITAOF before the write is on the disk.

    Clauses: [DUR-DESCRIBE]
    """
    monkeypatch.setenv("DURABLE_ACCEPT", "volatile-redis")
    with redis("valkey", appendfsync=appendfsync) as server:
        async with open(server.url, namespace=namespace, flushed=True) as durable:
            said = await durable.describe()
    assert (said.survives_kill, said.survives_power_cut) == (survives, survives)


@pytest.mark.slow
async def test_what_another_wrote_has_to_be_on_the_disk_too(namespace: str) -> None:
    """A repeat writes nothing, and is not acknowledged before the first write is on the disk."""
    with redis(
        at_least="7.2", appendfsync="everysec", config={"no-appendfsync-on-rewrite": "yes"}
    ) as server:
        if server.kind == "valkey":
            pytest.skip("there is no Redis here, and Valkey does not wait for the disk")
        async with (
            open(server.url, namespace=namespace) as plain,
            open(server.url, namespace=namespace, flushed=True) as flushed,
        ):
            assert (await plain.describe()).survives_power_cut == "no"
            for number in range(100):
                await plain.arrive(f"other/{number}", "input", 1)
            await asyncio.sleep(1.5)  # until that is on the disk
            # the snapshot takes ten seconds, and nothing is flushed
            server.call("CONFIG", "SET", "rdb-key-save-delay", "100000")
            server.call("BGSAVE")
            await plain.arrive("w", "input", 1)
            with pytest.raises(RedisTimeoutError, match="disk"):
                await flushed.checkpointer.supply("w", "input", 1)


async def test_a_server_that_does_not_wait_for_the_disk_is_refused_until_it_does(
    caplog, monkeypatch
):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    with redis("valkey", appendfsync="everysec") as server:
        async with open(server.url):
            pass
        with pytest.raises(Misconfigured, match="before it is on the disk") as refused:
            async with open(server.url, flushed=True):
                pass
        server.call(*re.search("(CONFIG SET .*?)`", str(refused.value))[1].split())
        async with open(server.url, flushed=True) as durable:
            assert "bad" not in dict(await durable.diagnose())
    assert not caplog.messages


async def test_opening_warns_if_such_a_server_hides_its_settings(caplog):
    with redis("valkey", appendfsync="always") as server:
        server.call("ACL", "SETUSER", "default", "-config")
        async with open(server.url, flushed=True):
            (warning,) = caplog.messages
    assert "make sure that appendfsync is always" in warning


@pytest.mark.parametrize(
    "command",
    ["CONFIG SET appendfsync no", "CONFIG SET appendonly no", "ACL SETUSER default -waitaof"],
)
async def test_a_server_on_which_each_flushed_write_raises_is_reported(
    caplog, monkeypatch, command
):
    monkeypatch.setenv("DURABLE_ACCEPT", "volatile-redis")
    with redis(appendfsync="everysec", at_least="7.2") as server:
        server.call(*command.split())
        async with open(server.url, flushed=True) as durable:
            (warning,) = caplog.messages
            assert "with flushed=True each write raises" in warning
            assert ("bad", warning) in await durable.diagnose()
            durable._server._wait = 0.05
            with pytest.raises((ResponseError, RedisTimeoutError)):
                await durable.arrive("w", "input", 1)
