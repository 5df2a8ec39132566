"""The store follows the primary that the sentinels report, whichever server is lost."""

import asyncio
import time
from contextlib import suppress
from datetime import timedelta

import pytest
from claiming import claimed
from redis.asyncio.sentinel import MasterNotFoundError, Sentinel
from redis.exceptions import RedisError

from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core.errors import Misconfigured
from durable_redis import LuaEffect, RedisDurable, _server, open

pytestmark = pytest.mark.slow

HOUR = timedelta(hours=1)


@pytest.fixture
def watched():
    """Sentinels that never replace the primary by themselves, however busy the machine is."""
    with or_say_so(servers.sentinel(down_after_ms=120_000)) as made:
        yield made


def url_of(watched, sentinels=None):
    hosts = ",".join(f"127.0.0.1:{one.port}" for one in sentinels or watched.sentinels)
    # what follows the `?` goes to redis-py
    return f"redis+sentinel://{hosts}/{watched.name}?client_name=shop"


def block_until(is_true):
    deadline = time.monotonic() + 45
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def wait_for_replica(watched):
    offset = int(watched.primary.info("replication")["master_repl_offset"])
    block_until(lambda: int(watched.replica.info("replication")["slave_repl_offset"]) >= offset)


def switch(watched):
    """Has the last sentinel promote the replica."""
    leader = watched.sentinels[-1]

    def has_switched():
        _, port = leader.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", watched.name)
        return int(port) == watched.replica.port

    leader.call("SENTINEL", "SET", watched.name, "failover-timeout", 60_000)
    leader.call("SENTINEL", "FAILOVER", watched.name)
    block_until(has_switched)


async def begin_switch(watched, store):
    """Has the last sentinel begin a failover, and waits until the store knows."""
    leader, sentinels = watched.sentinels[-1], store._server._primaries
    await asyncio.to_thread(block_until, lambda: b" sub=1 " in leader.call("CLIENT", "LIST"))
    leader.call("SENTINEL", "SET", watched.name, "failover-timeout", 600_000)
    leader.call("SENTINEL", "FAILOVER", watched.name)
    await asyncio.to_thread(block_until, lambda: sentinels._switch_began_at is not None)


def never_demote(primary):
    """Keeps it accepting writes, as it otherwise does for about ten seconds after a switch."""
    primary.call("ACL", "SETUSER", "default", "-slaveof", "-replicaof")


async def records_on(server):
    async with open(server.url) as store:
        return await store.checkpointer.load("w")


async def insist(call):
    async with asyncio.timeout(50):
        while True:
            with suppress(RedisError, OSError):
                return await call()
            await asyncio.sleep(0.1)


async def test_the_machine_of_the_primary_and_the_first_sentinel_is_lost(watched, lose):
    """Calls that were waiting continue on the replica, which has no scripts. [ANY-REPEAT]"""
    async with open(url_of(watched)) as store, asyncio.TaskGroup() as group:
        holder, mail = await claimed(store), store.in_queue("mail")
        taking = group.create_task(insist(lambda: mail.begin(HOUR, HOUR)))
        watching = group.create_task(insist(lambda: store.watch("letter", HOUR)))
        reading = group.create_task(insist(lambda: store.checkpointer.published("w", wait=HOUR)))
        await store.checkpointer.record(holder, "before", 1)
        await asyncio.to_thread(wait_for_replica, watched)
        lose(watched.primary)
        lose(watched.sentinels[0])
        for sentinel in watched.sentinels[1:]:
            sentinel.call("SENTINEL", "SET", watched.name, "down-after-milliseconds", 1500)
        await insist(lambda: store.checkpointer.transact(holder, "after", LuaEffect("return '2'")))
        async with open(url_of(watched), queue="mail") as later:
            assert await later.checkpointer.load("w") == {"before": 1, "after": 2}
            await later.arrive("letter", "input", 1)
            (turn,) = await taking
            await later.finish(turn, "sent")
            await later.checkpointer.publish(holder, "progress", ["half"])
        await watching
        assert [entry.value for entry in await reading] == ["half"]
    assert asyncio.all_tasks() == {asyncio.current_task()}


@pytest.mark.parametrize("acl", [["+@all"], ["-sentinel", "+sentinel|masters"]], ids=" ".join)
async def test_a_planned_switch_is_followed_while_the_old_primary_accepts_writes(watched, acl):
    never_demote(watched.primary)
    for sentinel in watched.sentinels:
        sentinel.call("ACL", "SETUSER", "app", "on", ">x", "+@all", *acl)
    async with open(url_of(watched) + "&sentinel_username=app&sentinel_password=x") as store:

        def has_left():
            return b"name=shop" not in watched.primary.call("CLIENT", "LIST")

        assert not has_left()
        await asyncio.to_thread(switch, watched)
        await asyncio.to_thread(block_until, has_left)
        await store.arrive("w", "input", 1)
    assert watched.primary.info("replication")["role"] == "master"
    assert await records_on(watched.replica) == {"input": 1}


async def test_a_switch_with_paused_writes_loses_nothing(watched):
    """As the guide teaches it."""

    def pause_and_switch():
        watched.primary.call("CLIENT", "PAUSE", 60_000, "WRITE")
        wait_for_replica(watched)
        switch(watched)

    async with open(url_of(watched)) as store:
        switching = asyncio.create_task(asyncio.to_thread(pause_and_switch))
        written = {}
        while not switching.done():
            await insist(lambda: store.arrive("w", f"k{len(written)}", 1))
            written[f"k{len(written)}"] = 1
        await switching
    assert await records_on(watched.replica) == written


async def test_calls_wait_from_the_announcement_of_a_switch_until_its_end(watched, monkeypatch):
    for constant in "_INTERVAL", "_OUTDATED", "_LONGEST_SWITCH":
        monkeypatch.setattr(f"durable_redis._sentinels.{constant}", 600.0)
    never_demote(watched.primary)
    never_demote(watched.replica)  # nor promote it, until the test does
    leader = watched.sentinels[-1]
    async with open(url_of(watched, [leader])) as store:
        await begin_switch(watched, store)
        arriving = asyncio.create_task(store.arrive("w", "input", 1))
        assert await records_on(watched.primary) == {}
        watched.replica.call("ACL", "SETUSER", "default", "+replicaof")
        watched.replica.call("REPLICAOF", "NO", "ONE")
        await arriving
    assert await records_on(watched.replica) == {"input": 1}


async def test_a_stuck_promotion_holds_up_calls_only_for_a_time(watched, monkeypatch):
    monkeypatch.setattr("durable_redis._sentinels._LONGEST_SWITCH", 0.1)
    never_demote(watched.replica)
    async with open(url_of(watched)) as store:
        await begin_switch(watched, store)
        await store.arrive("w", "input", 1)
    assert await records_on(watched.primary) == {"input": 1}


async def test_a_primary_without_an_append_only_file_is_refused(watched, monkeypatch):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    watched.primary.call("CONFIG", "SET", "appendonly", "no")
    with pytest.raises(Misconfigured, match="appendonly yes` for the primary and each replica"):
        async with open(url_of(watched)):
            pass


async def test_a_successor_without_an_append_only_file_gets_no_write(watched, monkeypatch):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    monkeypatch.setattr("durable_redis._sentinels._GRACE", 30.0)
    watched.replica.call("CONFIG", "SET", "appendonly", "no")
    async with open(url_of(watched, watched.sentinels[-1:])) as store:
        await asyncio.to_thread(switch, watched)
        watched.primary.kill()
        with pytest.raises(RedisError, match="no append-only file"):
            await store.arrive("w", "input", 1)
        watched.replica.call("CONFIG", "SET", "appendonly", "yes")
        assert (await store.arrive("w", "input", 1)).first


async def test_a_switch_is_noticed_after_the_event_loop_stood_still(watched, monkeypatch):
    monkeypatch.setattr("durable_redis._sentinels._GRACE", 30.0)
    async with open(url_of(watched, watched.sentinels[-1:])) as store:
        switch(watched)
        time.sleep(1.1)  # noqa: ASYNC251
        await store.arrive("w", "input", 1)
    assert await records_on(watched.replica) == {"input": 1}


async def test_a_sentinel_that_missed_the_switch_is_overruled(watched, monkeypatch):
    monkeypatch.setattr("durable_redis._sentinels._GRACE", 30.0)
    never_demote(watched.primary)
    stale = watched.sentinels[0]
    # It hears of a switch from the other sentinels, directly and through the servers.
    stale.call("ACL", "SETUSER", "default", "-publish")
    for server in (watched.primary, watched.replica):
        server.call("ACL", "SETUSER", "default", "-publish")
    switch(watched)
    never_demote(watched.replica)
    async with open(url_of(watched)) as store:
        await store.arrive("w", "input", 1)
    _, port = stale.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", watched.name)
    assert int(port) == watched.primary.port
    assert await records_on(watched.replica) == {"input": 1}


async def test_a_restarted_sentinel_is_asked_again(watched, lose):
    first, second, _ = watched.sentinels
    never_demote(watched.primary)
    async with open(url_of(watched, [first, second])) as store:
        first.restart()
        lose(second)
        await asyncio.to_thread(switch, watched)
        lose(watched.primary)
        await insist(lambda: store.arrive("w", "input", 1))
    assert await records_on(watched.replica) == {"input": 1}


async def test_open_connections_need_no_sentinel(watched, lose):
    async with open(url_of(watched)) as store:
        for sentinel in watched.sentinels:
            lose(sentinel)
        await asyncio.sleep(1.5)  # until their reports are outdated
        assert (await store.arrive("w", "input", 1)).first


async def test_the_client_of_an_application_gets_past_a_lost_sentinel(watched, lose):
    lose(watched.sentinels[0])
    client = Sentinel(watched.addresses).master_for(watched.name)
    async with client, RedisDurable(client) as store:
        assert (await store.arrive("w", "input", 1)).first


async def test_a_silent_sentinel_does_not_use_up_the_timeout_of_every_connection(
    watched, monkeypatch
):
    monkeypatch.setattr("durable_redis._sentinels._GRACE", 1.5)
    watched.sentinels[0].pause()
    sentinels = Sentinel(watched.addresses, socket_timeout=1000)
    client = sentinels.master_for(watched.name, socket_timeout=1, socket_connect_timeout=1)
    async with client, RedisDurable(client) as store:
        await store.arrive("w", "input", 1)
    assert await records_on(watched.primary) == {"input": 1}


async def test_an_application_may_find_the_primary_in_its_own_way(own_redis):
    class BehindNat(Sentinel):
        async def discover_master(self, service_name):
            return "127.0.0.1", own_redis.port

    async with BehindNat([]).master_for("shop") as client, RedisDurable(client) as store:
        assert (await store.arrive("w", "input", 1)).first


async def test_a_name_that_the_sentinels_do_not_know_is_reported(watched, monkeypatch):
    monkeypatch.setattr(_server, "PATIENCE", 0.0)
    with pytest.raises(MasterNotFoundError, match=r"'other'.*No such master"):
        async with open(url_of(watched).replace(watched.name, "other")):
            pass
    assert asyncio.all_tasks() == {asyncio.current_task()}
