# pyright: reportUnknownMemberType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""What one taker knows when it dies, closes or has its hands full, another comes to know."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from datetime import timedelta

import pytest

from durable_conformance.servers import RedisServer
from durable_core.contract import Turn
from durable_redis import RedisDurable, RedisScheduler, RedisStreamScheduler, open

HOUR = timedelta(hours=1)
SECOND = timedelta(seconds=1)
NOW = timedelta(0)

Make = Callable[..., RedisDurable]


@pytest.fixture(params=[RedisScheduler, RedisStreamScheduler])
async def make(own_redis: RedisServer, request: pytest.FixtureRequest) -> AsyncIterator[Make]:
    """Makes stores with clients of their own, as other processes would have them."""
    made = list[RedisDurable]()

    def another(lease: timedelta = HOUR) -> RedisDurable:
        made.append(open(own_redis.url, lease=lease, stream=request.param is RedisStreamScheduler))
        return made[-1]

    yield another
    for durable in made:
        await durable.aclose()


async def _waiting(
    server: RedisServer, *stores: RedisDurable
) -> list[asyncio.Task[Sequence[Turn]]]:
    """Have stores wait for a workflow, each once the server has the wait of the one before."""
    tasks = list[asyncio.Task[Sequence[Turn]]]()
    for count, store in enumerate(stores, 1):
        tasks.append(asyncio.create_task(store.begin(HOUR, HOUR)))
        async with asyncio.timeout(30):
            await asyncio.to_thread(_blocked, server, count)
    return tasks


def _blocked(server: RedisServer, count: int) -> None:
    while int(server.info("clients")["blocked_clients"]) < count:
        pass


async def _sleepers(durable: RedisDurable, *seconds: float) -> list[tuple[Turn, timedelta]]:
    """Give turns of workflows, to be paused until so many seconds from then."""
    for number in range(len(seconds)):
        await durable.arrive(f"s{number}", "input", 1)
    turns = [turn for _ in seconds for turn in await durable.begin(NOW, HOUR)]
    return [(turn, timedelta(seconds=one)) for turn, one in zip(turns, seconds, strict=True)]


async def test_an_idle_taker_takes_up_what_another_died_with(
    own_redis: RedisServer, make: Make
) -> None:
    """Both wait when the workflow comes; one takes it and dies: the other has it after the lease.

    Clauses: [SCH-NEXT-LAPSED]
    """
    waiting = await _waiting(own_redis, make(SECOND), make(SECOND))
    await make().arrive("w", "input", 1)
    async with asyncio.timeout(30):
        for turns in asyncio.as_completed(waiting):
            assert [turn.holder.workflow for turn in await turns] == ["w"]


async def test_who_has_its_hands_full_tells_another_when_to_look(
    own_redis: RedisServer, make: Make
) -> None:
    """One taker knows two sleepers and takes the first; the other, ignorant so far, takes the
    second.

    Clauses: [SCH-NEXT-WAIT]
    """
    setting, knows, ignorant = make(), make(), make()
    sleepers = await _sleepers(setting, 0.4, 0.8)
    own_redis.call("DEL", setting._layout.bells()[0])
    waiting = await _waiting(own_redis, knows, ignorant)
    for turn, seconds in sleepers:
        await setting.pause(turn, await setting.scheduler.now() + seconds)
    async with asyncio.timeout(30):
        taken = [await task for task in waiting]
    assert {turn.holder.workflow for turns in taken for turn in turns} == {"s0", "s1"}


async def test_who_closes_tells_another_when_to_look(own_redis: RedisServer, make: Make) -> None:
    """The taker that was told of a sleeper is closed; another that waits gives the sleeper its
    turn.

    Clauses: [SCH-NEXT-WAIT]
    """
    setting, knows, ignorant = make(), make(), make()
    ((turn, seconds),) = await _sleepers(setting, 0.6)
    own_redis.call("DEL", setting._layout.bells()[0])
    told, waits = await _waiting(own_redis, knows, ignorant)
    await setting.pause(turn, await setting.scheduler.now() + seconds)
    async with asyncio.timeout(30):
        await knows.scheduler.bell.wait([0], 30)
        told.cancel()
        await asyncio.wait([told])
        await knows.aclose()
        assert [turn.holder.workflow for turn in await waits] == ["s0"]


async def test_the_views_of_a_store_wait_on_one_connection(
    own_redis: RedisServer, make: Make
) -> None:
    """Clauses: [QUE-VIEW-WAIT]"""
    store = make()
    views = [store.in_queue(f"q{number}") for number in range(14)]
    calls = [asyncio.create_task(view.begin(HOUR, HOUR)) for view in views]
    while not all(view.scheduler.bell.is_waiting for view in views):  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    for view, call in zip(views, calls, strict=True):
        await view.arrive(view.scheduler.queue, "input", 1)
        assert [turn.holder.workflow for turn in await call] == [view.scheduler.queue]
    assert int(own_redis.info("clients")["connected_clients"]) <= 6
