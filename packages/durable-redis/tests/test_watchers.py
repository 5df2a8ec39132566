"""Callers that wait for results and for streams: what wakes them, and what they cost."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from polling import until
from redis.asyncio import Redis
from redis.exceptions import ConnectionError as RedisConnectionError

from durable_core.contract import Failed, Finished
from durable_core.errors import Misconfigured
from durable_flow.runtime import result, start
from durable_redis import RedisDurable, _readers, _watchers
from durable_redis._server import Server

HOUR = timedelta(hours=1)


@pytest.fixture
def answered(monkeypatch):
    """Counts the calls that servers have answered, by script or command."""
    counts, ask = Counter(), Server._ask

    async def counting(self, purpose, key, command, name="", *last):
        reply = await ask(self, purpose, key, command, name, *last)
        counts[name or command[0]] += 1
        return reply

    monkeypatch.setattr(Server, "_ask", counting)
    return counts


@asynccontextmanager
async def running(calls):
    tasks = [asyncio.ensure_future(call) for call in calls]
    try:
        yield tasks
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def turn_of(durable, workflow):
    await start(durable, workflow, 1)
    (turn,) = await durable.begin(HOUR, HOUR)
    return turn


async def test_an_end_wakes_only_its_own_watchers(durable, client, namespace, answered):
    """In this process or in another, and also a failure in another queue. [DUR-RESULT]"""
    waiting = (result(durable, f"w{number}", wait=HOUR) for number in range(50))
    async with (
        running(waiting) as callers,
        RedisDurable(client, namespace=namespace, queue="other") as other,
    ):
        await until(lambda: answered["ended_since"] >= 2 and answered["result"] >= 100)
        answered.clear()
        await durable.finish(await turn_of(durable, "w0"), "here")
        await other.finish(await turn_of(other, "w1"), "there")
        await other.fail(await turn_of(other, "w2"), "broken", None)
        ended = [await caller for caller in callers[:3]]
        assert ended == [Finished("here"), Finished("there"), Failed("broken")]
        assert answered["result"] <= 6


@pytest.mark.parametrize("fails", [False, True])
async def test_a_result_is_announced_and_not_polled_for(
    durable, client, namespace, answered, monkeypatch, fails
):
    monkeypatch.setattr(_watchers, "_POLL", HOUR.total_seconds())
    async with RedisDurable(client, namespace=namespace) as worker:
        turn = await turn_of(worker, "watched")
        async with running([result(durable, "watched", wait=HOUR)]) as (waiting,):
            await until(lambda: answered["watch"] >= 2)  # once more after the first poll
            for number in range(20):
                await worker.finish(await turn_of(worker, f"other/{number}"), 1)
            assert answered["ended_since"] == 1
            await (worker.fail(turn, "broken", None) if fails else worker.finish(turn, 2))
            assert await waiting == (Failed("broken") if fails else Finished(2))
    assert answered["ended_since"] == 2


async def test_an_end_that_nobody_announces_is_seen(durable, client, namespace, answered):
    async with RedisDurable(client, namespace=namespace) as worker:
        turn = await turn_of(worker, "watched")
        async with running([result(durable, "watched", wait=HOUR)]) as (waiting,):
            await until(lambda: answered["watch"] >= 2)
            assert await client.unlink(f"{{{namespace}}}:watched") == 1
            await worker.finish(turn, 2)
            assert await waiting == Finished(2)


async def test_more_ends_than_a_poll_returns_hide_none(durable, client, namespace, answered):
    async with running([result(durable, "last", wait=HOUR)]) as (caller,):
        await until(lambda: answered["ended_since"] >= 2)
        ends = [*(f"w{number}" for number in range(150)), "last"]
        await asyncio.gather(*(durable.checkpointer.supply(one, "outcome:", 1) for one in ends))
        assert await caller == Finished(1)


async def test_a_watch_sees_an_end_since_the_last_read(durable, client, namespace):
    turn = await turn_of(durable, "w")
    assert await durable.result("w") is None
    async with RedisDurable(client, namespace=namespace) as other:
        await other.finish(turn, 1)
    await durable.watch("w", HOUR)


async def test_closing_the_store_ends_its_watchers(client, namespace, answered):
    durable = RedisDurable(client, namespace=namespace)
    async with running([durable.watch("w", HOUR)]) as (watcher,):
        await until(lambda: answered["ended_since"] >= 2)
        await durable.aclose()
        with pytest.raises((Misconfigured, RedisConnectionError), match="closed"):
            await watcher


@pytest.mark.parametrize("protocol", [2, 3])
async def test_readers_without_a_connection_share_a_read(
    address, namespace, answered, monkeypatch, protocol
):
    """An entry wakes those who lack it, and no others. [STR-READ]"""
    monkeypatch.setattr(_readers, "_OWN_CONNECTIONS", 0)
    async with (
        Redis.from_url(address.url, protocol=protocol) as client,
        RedisDurable(client, namespace=namespace) as durable,
    ):
        streams, holder = durable.checkpointer, (await turn_of(durable, "w0")).holder
        reads = [streams.published(f"w{number}", wait=HOUR) for number in range(20)]
        async with running([*reads, streams.published("w0", after=2**52, wait=HOUR)]) as readers:
            await until(lambda: answered["XRANGE"] == 21)
            await streams.publish(holder, "step", ["word"])
            assert [entry.value for entry in await readers[0]] == ["word"]
            assert answered["XRANGE"] == 22
            assert not any(reader.done() for reader in readers[1:])


async def test_readers_check_for_a_delete_in_one_script(durable, answered):
    await start(durable, "started", 1)
    await durable.scheduler.make_due("woken")
    await durable.checkpointer.claim("held", HOUR, HOUR)
    await start(durable, "deleted", 1)
    await durable.delete("deleted")
    names = ["started", "unknown", "woken", "held", "deleted"]
    found = await asyncio.gather(*map(durable.is_listed, names))
    assert found == [True, False, True, True, False]
    assert answered["exist"] == 1


async def test_concurrent_starts_and_reads_share_round_trips(own_redis, durable):
    """The server reads many of them at once, and so flushes its log once for them."""

    def reads():
        return int(own_redis.info("stats")["total_reads_processed"])

    await start(durable, "first", 1)
    before = reads()
    await asyncio.gather(*(start(durable, f"w{number}", 1) for number in range(100)))
    await asyncio.gather(*(durable.result(f"w{number}") for number in range(100)))
    assert reads() - before < 50
