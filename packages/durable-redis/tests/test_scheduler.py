# pyright: reportUnknownMemberType=false, reportUnknownLambdaType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""Wakeups: the bell, idle cost, and what a stream adds."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from datetime import timedelta

import pytest
from redis.asyncio import Redis

from durable_redis import RedisDurable, RedisScheduler, RedisStreamScheduler

HOUR = timedelta(hours=1)
SECOND = timedelta(seconds=1)
NOW = timedelta(0)


@pytest.fixture
async def stream(client: Redis, namespace: str) -> AsyncIterator[RedisStreamScheduler]:
    """A stream scheduler by itself, whose leases outlast the test however busy the machine is."""
    scheduler = RedisStreamScheduler(client, namespace=namespace, lease=HOUR)
    yield scheduler
    await scheduler.aclose()


def _stream_of(scheduler: RedisScheduler) -> bytes:
    return scheduler._layout.names("", 0)[-1]


@pytest.mark.usefixtures("own_redis")
async def test_an_idle_taker_asks_twice_and_then_waits(
    durable: RedisDurable, client: Redis
) -> None:
    """One look and one blocking read; nothing else while nothing happens. [SCH-NEXT-WAIT]"""
    await durable.begin(SECOND / 20, HOUR)  # the connections are there
    before = await _scripts(client)
    await durable.begin(SECOND / 2, HOUR)
    assert await _scripts(client) - before <= 3


async def _scripts(client: Redis) -> int:
    stats = await client.info("commandstats")
    return sum(
        stats[name]["calls"] for name in ("cmdstat_eval", "cmdstat_evalsha") if name in stats
    )


@pytest.mark.slow
async def test_a_block_longer_than_the_socket_timeout_waits(client: Redis, namespace: str) -> None:
    """The bell waits ten seconds on a client whose socket times out sooner, and hears what comes.

    Clauses: [SCH-NEXT-WAIT]
    """
    async with (
        Redis.from_url(_url(client), socket_timeout=2) as hasty,
        RedisDurable(hasty, namespace=namespace) as durable,
    ):
        waiting = asyncio.create_task(durable.begin(HOUR, HOUR))
        await asyncio.sleep(6.5)  # more than three times the timeout
        assert not waiting.done()
        await durable.arrive("w", "input", 1)
        async with asyncio.timeout(30):
            (turn,) = await waiting
        assert turn.holder.workflow == "w"


def _url(client: Redis) -> str:
    options = client.connection_pool.connection_kwargs
    return f"redis://{options['host']}:{options['port']}/0"


async def test_one_token_wakes_one_and_is_passed_on(
    durable: RedisDurable, client: Redis, namespace: str
) -> None:
    """Of many takers each of many workflows finds one, and the bell never has more than one token.

    Clauses: [SCH-READY-EVENTUALLY]
    """
    async with RedisDurable(client, namespace=namespace) as other:
        takers = [asyncio.create_task(store.begin(HOUR, HOUR)) for store in (durable, other) * 4]
        await asyncio.sleep(0.05)
        for number in range(8):
            await durable.arrive(f"w{number}", "input", 1)
        async with asyncio.timeout(30):
            turns = [turn for taker in takers for turn in await taker]
        assert sorted(turn.holder.workflow for turn in turns) == [
            f"w{number}" for number in range(8)
        ]
        assert await client.llen(durable._layout.bells()[0]) <= 1


async def test_a_token_heard_by_nobody_is_given_back(durable: RedisDurable, client: Redis) -> None:
    """A taker that stopped waiting leaves the token for others."""
    await durable.begin(SECOND / 50, HOUR)  # its read goes on after it
    await durable.arrive("w", "input", 1)
    async with asyncio.timeout(30):
        while await client.llen(durable._layout.bells()[0]) == 0:  # noqa: ASYNC110 - no event of ours
            await asyncio.sleep(0.005)


async def test_a_cancelled_begin_gives_back_what_it_took(
    durable: RedisDurable, client: Redis
) -> None:
    """A turn that nobody heard of is handed back: the workflow runs again at once, with its counts
    unchanged.

    Clauses: [DUR-BEGIN]
    """
    await durable.arrive("w", "input", 1)
    for ticks in range(1, 6):
        task = asyncio.create_task(durable.begin(NOW, HOUR))
        for _ in range(ticks):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        if not task.cancelled():
            await durable.hand_back(task.result()[0], NOW)
        async with asyncio.timeout(30):
            while not (turns := await durable.begin(SECOND, HOUR)):
                pass
        assert (turns[0].delivery.attempt, turns[0].delivery.lapses) == (1, 0)
        await durable.hand_back(turns[0], NOW)


async def test_partitions_are_taken_from_in_turn(client: Redis, namespace: str) -> None:
    """No partition waits for another to be empty. [SCH-NEXT-OLDEST]"""
    async with RedisDurable(client, namespace=namespace, partitions=4) as durable:
        names = [f"w{number}" for number in range(80)]
        for name in names:
            await durable.arrive(name, "input", 1)
        seen = [turn.holder.workflow for _ in range(40) for turn in await durable.begin(NOW, HOUR)]
        places = [durable._layout.partition_of(name) for name in seen]
        assert len(set(places[:4])) == 4
        assert {name for name in names if name not in seen}


async def test_a_cancelled_workflow_leaves_no_entry(
    stream: RedisStreamScheduler, client: Redis
) -> None:
    """Cancelled while due, taken and asleep: the stream is empty, and so is the group.

    Clauses: [SCH-CANCEL-ALL]
    """
    await stream.make_due("due")
    await stream.make_due("taken")
    first = await stream.next_delivery(NOW)
    second = await stream.next_delivery(NOW)
    assert first is not None
    assert second is not None
    await stream.wake_at(first, await stream.now() + HOUR)
    for workflow in ("due", "taken"):
        await stream.cancel(workflow)
    assert await client.xlen(_stream_of(stream)) == 0
    assert (await client.xpending(_stream_of(stream), "durable"))["pending"] == 0
    assert await stream.next_delivery(NOW) is None


async def test_memory_comes_back(stream: RedisStreamScheduler, client: Redis) -> None:
    """After many cycles beside one entry that is never answered, the stream holds that one.

    Clauses: [SCH-NEXT-DEEP]
    """
    await stream.make_due("stuck")
    assert await stream.next_delivery(NOW) is not None
    for number in range(300):
        await stream.make_due(f"w{number}")
        delivery = await stream.next_delivery(NOW)
        assert delivery is not None
        await stream.done(delivery)
    assert await client.xlen(_stream_of(stream)) == 1


@pytest.mark.parametrize("kind", [RedisScheduler, RedisStreamScheduler])
async def test_a_scheduler_by_itself_leaves_nothing(
    client: Redis, namespace: str, kind: type[RedisScheduler]
) -> None:
    """Of workflows that were done only the bell, a time, the queue's name and its stream stay."""
    scheduler = kind(client, namespace=namespace)
    for number in range(5):
        await scheduler.make_due(f"w{number}")
        delivery = await scheduler.next_delivery(NOW)
        assert delivery is not None
        await scheduler.done(delivery)
    left: set[bytes] = {key async for key in client.scan_iter(f"{{{namespace}}}*")}  # pyright: ignore[reportUnknownVariableType]
    receipts, bell, _, _, _, *stream = scheduler._layout.names("", 0)[10:]
    assert left <= {receipts, bell, *stream, f"{{{namespace}}}:named".encode()}
    assert await client.hkeys(receipts) == [b"\0t"]  # when somebody looked last
    await scheduler.aclose()


async def test_a_dead_taker_is_followed_by_its_lease(client: Redis, namespace: str) -> None:
    """What a taker that died had is given out again after its lease, counted. [SCH-NEXT-LAPSED]"""
    stream = RedisStreamScheduler(client, namespace=namespace, lease=SECOND / 5)
    async with aclosing(stream):
        await stream.make_due("w")
        assert await stream.next_delivery(NOW) is not None
        again = await stream.next_delivery(30 * SECOND)
    assert again is not None
    assert (again.workflow, again.attempt, again.lapses) == ("w", 2, 1)


async def test_a_group_that_is_gone_is_made_anew(
    stream: RedisStreamScheduler, client: Redis
) -> None:
    """What was due is given out, what was taken is not given out twice, and can be answered.

    Clauses: [SCH-READY-EVENTUALLY]
    """
    for workflow in ("taken", "due"):
        await stream.make_due(workflow)
    taken = await stream.next_delivery(NOW)
    assert taken is not None
    await client.xgroup_destroy(_stream_of(stream), "durable")
    due = await stream.next_delivery(NOW)
    assert due is not None
    assert due.workflow == "due"
    assert await stream.next_delivery(NOW) is None
    await stream.done(taken)
    await stream.done(due)
    assert await client.xlen(_stream_of(stream)) == 0


async def test_a_trimmed_stream_loses_no_workflow(
    stream: RedisStreamScheduler, client: Redis
) -> None:
    """The stream shows the queue and decides nothing. [SCH-READY-EVENTUALLY]"""
    for workflow in ("a", "b", "c"):
        await stream.make_due(workflow)
    await client.xtrim(_stream_of(stream), maxlen=0)
    found = set[str]()
    for _ in range(3):
        delivery = await stream.next_delivery(NOW)
        assert delivery is not None
        found.add(delivery.workflow)
        await stream.done(delivery)
    assert found == {"a", "b", "c"}


async def test_a_stream_shows_what_is_ready_and_what_is_taken(
    stream: RedisStreamScheduler, client: Redis
) -> None:
    """XLEN counts both, XPENDING what is taken; what sleeps is in neither."""
    for workflow in ("a", "b", "c"):
        await stream.make_due(workflow)
    asleep, taken = await stream.next_delivery(NOW), await stream.next_delivery(NOW)
    assert asleep is not None
    assert taken is not None
    await stream.wake_at(asleep, await stream.now() + HOUR)
    assert await client.xlen(_stream_of(stream)) == 2
    assert (await client.xpending(_stream_of(stream), "durable"))["pending"] == 1


async def _cost_of_a_take(stream: RedisStreamScheduler, client: Redis) -> int:
    await stream.make_due("w")
    before = await _commands(client)
    delivery = await stream.next_delivery(NOW)
    cost = await _commands(client) - before
    assert delivery is not None
    assert delivery.workflow == "w"
    await stream.done(delivery)
    return cost


@pytest.mark.slow
@pytest.mark.usefixtures("own_redis")
async def test_pending_entries_change_nothing_of_a_take(
    stream: RedisStreamScheduler, client: Redis
) -> None:
    """Pending entries are not looked through: as many commands at a thousand as at none.

    Clauses: [SCH-NEXT-DEEP]
    """
    costs = list[int]()
    for size in (0, 1_000):
        async with asyncio.TaskGroup() as group:
            gate = asyncio.Semaphore(100)

            async def take(number: int, gate: asyncio.Semaphore = gate) -> None:
                async with gate:
                    await stream.make_due(f"p{number}")

            for number in range(size):
                group.create_task(take(number))
        for _ in range(size):
            assert await stream.next_delivery(NOW) is not None
        # the first may load a script
        costs.append(min([await _cost_of_a_take(stream, client) for _ in range(3)]))
    assert costs[1] <= costs[0] + 2


async def _commands(client: Redis) -> int:
    return sum(said["calls"] for said in (await client.info("commandstats")).values())


async def test_a_large_limit_keeps_no_partition_waiting(client: Redis, namespace: str) -> None:
    """The most urgent workflow may be in any of them. [SCH-NEXT-OLDEST] [DUR-ARRIVE-AHEAD]"""
    async with RedisDurable(client, namespace=namespace, partitions=4) as durable:
        await asyncio.gather(*(durable.arrive(f"w{number}", "input", 1) for number in range(400)))
        seen = [
            turn.holder.workflow
            for _ in range(4)
            for turn in await durable.begin(NOW, HOUR, limit=1_000)
        ]
        assert len({durable._layout.partition_of(name) for name in seen[:257]}) == 4
