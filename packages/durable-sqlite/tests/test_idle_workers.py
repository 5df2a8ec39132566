"""A commit wakes one idle worker of its queue, and none of them can lose it. [SCH-NEXT-WAIT]"""

import asyncio
import sys
from collections import Counter
from contextlib import AsyncExitStack
from datetime import timedelta

import pytest
from polling import until

import durable_core
from durable_core.contract import Start
from durable_sqlite import _channel, _idle_workers, _notifications
from durable_sqlite._writer import Writer

NOW, HOUR = timedelta(0), timedelta(hours=1)
pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="abstract sockets are Linux's")


class Fleet:
    """Stores that stand for processes. Their callers take turns, and keep them."""

    def __init__(self, path, exits):
        self._url, self._exits = f"sqlite:///{path}", exits
        self.taken = asyncio.Queue()
        self.woken = []

    async def add(self, queue="default", room=100):
        store = await self._exits.enter_async_context(durable_core.open(self._url, queue=queue))
        task = asyncio.create_task(self._take(store, room))
        self._exits.callback(task.cancel)
        writer = store._connection._writer
        await until(lambda: writer._waits and not writer._working and not writer._should_poll)
        return store

    async def _take(self, store, room):
        while room:
            for turn in await store.begin(HOUR, HOUR, limit=room):
                room -= 1
                self.taken.put_nowait((store, turn))

    async def taker(self):
        store, _ = await asyncio.wait_for(self.taken.get(), 30)
        writer = store._connection._writer
        await until(lambda: not writer._working and not writer._should_poll)
        return store


@pytest.fixture
def no_polling(monkeypatch):
    monkeypatch.setattr(_notifications.LogWatcher, "should_query", lambda _: False)


@pytest.fixture
async def fleet(durable, path, monkeypatch):
    monkeypatch.setattr(_channel, "_SEARCH_EVERY", 0)
    # Only polling finds what was sent to a full worker just as it stops listening.
    monkeypatch.setattr(_idle_workers, "_REVIEW", 1000.0)
    notified = Writer._notified

    def noting(self, queue):
        fleet.woken.append(self)
        notified(self, queue)

    monkeypatch.setattr(Writer, "_notified", noting)
    async with AsyncExitStack() as exits:
        fleet = Fleet(path, exits)
        yield fleet


async def test_the_workers_of_a_queue_take_turns_and_others_sleep(fleet, durable, no_polling):
    workers = [await fleet.add() for _ in range(3)]
    await fleet.add("gpu")
    takers = []
    for number in range(6):
        await durable.arrive(f"w{number}", "input", 1)
        takers.append(await fleet.taker())
    assert Counter(takers) == dict.fromkeys(workers, 2)
    assert len(fleet.woken) == 6


async def test_workers_that_are_full_pass_a_notification_on(fleet, durable, no_polling):
    for _ in range(3):
        await fleet.add(room=1)
    roomy = await fleet.add()
    await durable.start_many([Start(f"burst{number}") for number in range(5)])
    assert len({await fleet.taker() for _ in range(5)}) == 4
    for number in range(4):
        await durable.arrive(f"w{number}", "input", 1)
        assert await fleet.taker() is roomy


async def test_the_others_poll_when_the_one_that_is_woken_hangs(fleet, durable, monkeypatch):
    monkeypatch.setattr(_idle_workers, "_REVIEW", 0.01)
    hanging = _idle_workers.IdleWorkers(durable._connection.path, lambda _: True, lambda _: None)
    hanging.listen(asyncio.get_running_loop(), "default")
    worker = await fleet.add()
    await until(lambda: worker._connection._writer.idle_workers.poll > _notifications.POLL)
    await durable.arrive("w", "input", 1)
    assert await fleet.taker() is worker
    assert not fleet.woken
    hanging.close()
    await until(lambda: worker._connection._writer.idle_workers.poll == _notifications.POLL)
