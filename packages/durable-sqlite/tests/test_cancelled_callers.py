"""A client's call that waits for the write lock is dropped with its caller. A close is not."""

import asyncio
import sqlite3
import threading
from contextlib import closing

import anyio
import pytest

from durable_sqlite import SqliteDurable

CALLS = {
    "delete": lambda store: store.delete("w"),
    "cancel": lambda store: store.arrive("w", "cancel:", "", asked=True),
    "supply": lambda store: store.checkpointer.supply("w", "late", 1),
    "discard": lambda store: store.checkpointer.discard("w"),
    "scheduler.cancel": lambda store: store.scheduler.cancel("w"),
}


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
async def test_a_call_that_has_timed_out_spares_the_next_run(durable, other, path, call):
    await durable.arrive("w", "input", "old")
    with closing(sqlite3.connect(path)) as application:
        application.execute("BEGIN IMMEDIATE")
        task = asyncio.create_task(call(durable))
        neighbour = asyncio.create_task(durable.arrive("neighbour", "input", 1))
        await asyncio.sleep(0)
        await asyncio.wait([task], timeout=0.2)
        assert task.cancel()
        await other.joined(application).delete("w")
        await other.joined(application).arrive("w", "input", "new")
        application.commit()
    assert (await neighbour).first
    assert await other.checkpointer.load("w") == {"input": "new"}
    assert [one.state for one in await other.workflows(prefix="w")] == ["due"]


def test_an_interrupted_close_ends_the_threads_although_the_event_loop_ends(path):
    store = SqliteDurable.at(path)

    async def main():
        with anyio.CancelScope() as scope:
            async with store:
                await store.arrive("w", "input", 1)
                threads = [one for one in threading.enumerate() if str(path) in one.name]
                scope.cancel()
        return threads

    threads = asyncio.run(main())
    for thread in threads:
        thread.join(30)
    assert [thread.is_alive() for thread in threads] == [False, False]
