"""A split store whose histories are on a Redis that goes back to a snapshot. Its queue does not."""

import asyncio
from datetime import timedelta

import pytest
from redis.asyncio import Redis

from durable_conformance import servers
from durable_conformance.memory import MemoryDurable
from durable_conformance.servers.fixtures import or_say_so
from durable_core.errors import Fenced
from durable_flow.runtime import Run, Worker
from durable_flow.runtime.events import WritesLost
from durable_redis import RedisCheckpointer
from durable_split import SplitDurable

NOW, HOUR = timedelta(0), timedelta(hours=1)

each_end = pytest.mark.parametrize(
    "end",
    [
        pytest.param(lambda store, turn: store.pause(turn, None), id="pause"),
        pytest.param(lambda store, turn: store.pause(turn, turn.holder.at + HOUR), id="sleep"),
        pytest.param(lambda store, turn: store.fail(turn, "it broke", HOUR), id="retry"),
        pytest.param(lambda store, turn: store.fail(turn, "it broke", None), id="give up"),
    ],
)


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setenv("DURABLE_ACCEPT", "volatile-redis")
    with or_say_so(servers.redis(appendonly=False)) as started:
        yield started


@pytest.fixture
async def store(server):
    async with Redis.from_url(server.url) as client:
        checkpointer = RedisCheckpointer(client)
        split = SplitDurable(checkpointer, MemoryDurable().scheduler)
        await split.arrive("w", "input", 1)
        yield split
        await checkpointer.aclose()


async def restore(server):
    await asyncio.to_thread(server.kill)
    await asyncio.to_thread(server.start)


@each_end
@pytest.mark.parametrize("budget", [HOUR, timedelta(microseconds=1)], ids=["in time", "too late"])
async def test_a_pass_that_has_lost_a_record_keeps_its_turn(server, store, caplog, end, budget):
    """[CKP-FOOTING]"""
    (turn,) = await store.begin(NOW, budget)
    server.call("SAVE")
    await store.checkpointer.record(turn.holder, "charge", 1)
    await restore(server)

    with pytest.raises(Fenced):
        await end(store, turn)

    assert caplog.text.count("w: the store has lost records") == 1
    await store.hand_back(turn, NOW)
    (again,) = await store.begin(NOW, HOUR)
    assert (again.records, again.delivery.attempt) == ({"input": 1}, 1)


@each_end
async def test_a_restart_that_loses_nothing_lets_the_turn_end(server, store, end):
    """[CKP-FOOTING-KEPT]"""
    (turn,) = await store.begin(NOW, HOUR)
    await store.checkpointer.record(turn.holder, "charge", 1)
    server.call("SAVE")
    await restore(server)

    await end(store, turn)

    assert await store.checkpointer.claim("w", HOUR, HOUR) is not None


@each_end
async def test_a_deletion_is_no_loss(store, caplog, end):
    """[DUR-TURN-FENCED]"""
    (turn,) = await store.begin(NOW, HOUR)
    await store.delete("w")

    await end(store, turn)

    assert caplog.messages == []


@pytest.mark.slow
async def test_a_worker_repeats_the_lost_step_before_the_workflow_waits(server, store):
    """[RUN-LOST-WRITES]"""
    charges, events, is_waiting = [], [], asyncio.Event()

    async def charge():
        charges.append(len(charges) + 1)
        return charges[-1]

    async def order(run: Run):
        server.call("SAVE")
        if await run.step("charge", charge, returns=int) == 1:
            await restore(server)
        else:
            is_waiting.set()
        await run.awaiting("shipped", bool)

    async with Worker(store, observer=events.append).running(order), asyncio.timeout(60):
        await is_waiting.wait()

    assert (await store.checkpointer.load("w"))["charge"] == 2
    assert [event.workflow for event in events if isinstance(event, WritesLost)] == ["w"]
