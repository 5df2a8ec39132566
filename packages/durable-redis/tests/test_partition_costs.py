"""A workflow costs no more with 16 partitions than with one, and no timer is late for that."""

import asyncio
import itertools
import re
from contextlib import AsyncExitStack
from datetime import timedelta

import pytest

import durable_redis
from durable_flow.runtime import cancel, send, signal, start, status
from durable_redis import _notifications

MOMENT, HOUR = timedelta(microseconds=1), timedelta(hours=1)
PARTITIONS = 16


class Process:
    """A store, and the partitions that it has polled."""

    def __init__(self, store, monkeypatch):
        self.store, self.polls, self.waiting = store, [], None
        poll = store._begin

        def counted(partition, *arguments, **options):
            self.polls.append(partition)
            return poll(partition, *arguments, **options)

        monkeypatch.setattr(store, "_begin", counted)

    async def idle(self, room=10):
        """Waits until it listens to every partition, or has taken something."""
        if self.waiting is None:
            self.waiting = asyncio.create_task(self.store.begin(HOUR, HOUR, limit=room))
        listener = self.store.scheduler.bell
        async with asyncio.timeout(30):
            while not self.waiting.done():
                await asyncio.sleep(0.001)
                if listener.is_waiting and all(map(listener.hears, range(PARTITIONS))):
                    return

    async def taken(self):
        async with asyncio.timeout(30):
            (turn,) = await self.waiting
        self.waiting = None
        return turn

    async def run(self, workflow):
        await start(self.store, workflow)
        await self.store.finish(await self.taken(), None)
        await self.idle()

    async def stop(self):
        if self.waiting is not None:
            self.waiting.cancel()
            await asyncio.wait([self.waiting])

    def id_in(self, partition, name):
        ids = (f"{name}/{number}" for number in itertools.count())
        return next(one for one in ids if self.store._layout.partition_of(one) == partition)


@pytest.fixture
async def process(own_redis, monkeypatch):
    """Nobody polls because time has passed."""
    for name in "_LONGEST", "_STALE", "_HAND_OVER":
        monkeypatch.setattr(_notifications, name, 1000.0)
    async with AsyncExitStack() as exits:

        async def another():
            store = durable_redis.open(own_redis.url, partitions=PARTITIONS, lease=HOUR)
            made = Process(await exits.enter_async_context(store), monkeypatch)
            exits.push_async_callback(made.stop)
            return made

        yield another


async def test_a_call_for_one_workflow_reaches_one_partition(process, monkeypatch):
    """[CAT-LOOKUP]"""
    store = (await process()).store
    await start(store, "order/1")
    slots, run = set(), store._server.run

    def noted(script, keys, *arguments, **options):
        slots.update(re.findall(r"{durable:\d+}", repr(keys)))
        return run(script, keys, *arguments, **options)

    monkeypatch.setattr(store._server, "run", noted)
    await start(store, "order/1")
    await status(store, "order/1")
    await signal(store, "order/1", "paid", True)
    await send(store, "order/1", 1)
    await cancel(store, "order/1")
    assert len(slots) == 1


@pytest.mark.parametrize(("stale", "most"), [(1000.0, 2), (-1.0, 5)], ids=["often", "seldom"])
async def test_a_job_costs_a_few_polls_however_often_one_comes(process, monkeypatch, stale, most):
    monkeypatch.setattr(_notifications, "_STALE", stale)
    worker = await process()
    await worker.idle()
    worker.polls.clear()
    for number in range(10):
        await worker.run(f"job/{number}")
    assert len(worker.polls) <= 10 * most


async def test_an_empty_result_rests_on_a_poll_of_each_partition(process):
    """[DUR-BEGIN-ALL]"""
    worker = await process()
    await worker.idle()
    await worker.stop()
    for wait in timedelta(0), MOMENT, timedelta(milliseconds=20):
        worker.polls.clear()
        assert await worker.store.begin(wait, HOUR) == []
        assert sorted(worker.polls) == list(range(PARTITIONS))


async def test_a_few_jobs_repeat_every_old_poll(process, monkeypatch):
    """So a worker finds the timers that only a dead one knew."""
    monkeypatch.setattr(_notifications, "_STALE", -1.0)
    worker = await process()
    await worker.idle()
    worker.polls.clear()
    for number in range(5):
        await worker.run(worker.id_in(0, f"job{number}"))
    assert set(worker.polls) == set(range(PARTITIONS))


@pytest.mark.slow
async def test_a_full_worker_wakes_another_for_its_timer(process, own_redis, monkeypatch):
    """[SCH-NEXT-WAIT]"""
    monkeypatch.setattr(_notifications, "_HAND_OVER", 0.05)
    full, free = await process(), await process()
    for count, worker in enumerate((full, free), 1):  # Redis serves the first to block
        await worker.idle()
        while int(own_redis.info("clients")["blocked_clients"]) < count * PARTITIONS:
            await worker.idle()
    ids = full.id_in(0, "reminder"), full.id_in(1, "report")
    await start(full.store, ids[0], delay=timedelta(seconds=1))
    await start(full.store, ids[1])
    assert {(await worker.taken()).holder.workflow for worker in (full, free)} == set(ids)


async def test_a_keeper_reports_a_new_room_to_an_empty_partition(process):
    """[AFF-ROOM]"""
    keeper = await process()
    await keeper.idle()
    await start(keeper.store, keeper.id_in(0, "chat"))
    turn = await keeper.taken()
    keeper.store.prefer(turn, HOUR)
    await keeper.store.pause(turn, None)
    await keeper.idle()
    for room, polled in (10, {1}), (3, {0, 1}):
        await start(keeper.store, keeper.id_in(1, f"job{room}"))
        await keeper.store.finish(await keeper.taken(), None)
        keeper.polls.clear()
        await keeper.idle(room)
        assert set(keeper.polls) == polled
