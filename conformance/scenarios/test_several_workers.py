"""A cached workflow among several workers, on every store. [RUN-CACHE-STAYS]"""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import timedelta
from itertools import count

import pytest

from durable_core import Finished
from durable_flow.runtime import Worker, WorkflowCache, result, send, start
from durable_flow.runtime.events import PassEnded

MESSAGES = 20


class Fleet:
    """Workers with a store each, and the worker of each replay."""

    def __init__(self, queues):
        self.queues = queues
        self.workers = {}
        self.replays = []
        self.passes = asyncio.Queue()

    def observe(self, event):
        if isinstance(event, PassEnded):
            self.passes.put_nowait(event)

    def running(self, name, store):
        async def chat(run):
            self.replays.append(name)
            after, total = None, 0
            for number in count():
                (message,) = await run.receive(f"message {number}", int, after=after, limit=1)
                if message.value < 0:
                    return total
                after, total = message.key, total + message.value

        worker = Worker(
            store, cache=WorkflowCache(min_records=0), observer=self.observe, queues=self.queues
        )
        self.workers[name] = worker
        return worker.running(chat)

    async def talk(self, client):
        for _ in range(MESSAGES):
            await send(client, "chat/1", 1)
            await self.passes.get()


@asynccontextmanager
async def fleet_at(place, queues=None):
    fleet = Fleet(queues)
    async with AsyncExitStack() as stack:
        for name in "abc":
            store = await stack.enter_async_context(place.open())
            await stack.enter_async_context(fleet.running(name, store))
        yield fleet


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shared_place", "queues"),
    [("sqlite", None), ("postgres", ["idle", "chats"]), ("redis", None)],
    indirect=["shared_place"],
)
async def test_a_chat_stays_with_its_worker_and_moves_when_that_stops(shared_place, queues):
    async with shared_place.open() as client, fleet_at(shared_place, queues) as fleet:
        await start(client, "chat/1", queue=queues and queues[-1])
        await fleet.passes.get()
        await fleet.talk(client)
        stopped = fleet.replays[-1]
        fleet.workers[stopped].drain()
        await fleet.talk(client)
        await send(client, "chat/1", -1)
        assert await result(client, "chat/1", wait=timedelta(minutes=1)) == Finished(2 * MESSAGES)
    assert fleet.replays[-1] != stopped
    # Two are needed. A worker's first poll, or a stall of the machine, may add one.
    assert len(fleet.replays) <= 8
