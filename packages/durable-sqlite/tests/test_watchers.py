"""Callers that wait for results and streams: what they cost, and who wakes them."""

import asyncio
import socket
import sqlite3
import sys
from contextlib import closing
from datetime import timedelta

import pytest

from durable_core.contract import Failed, Finished
from durable_sqlite import _channel, _notifications
from durable_sqlite._channel import Channel

NOW, HOUR = timedelta(0), timedelta(hours=1)
linux = pytest.mark.skipif(sys.platform != "linux", reason="abstract sockets are Linux's")


@pytest.fixture
def no_polling(monkeypatch):
    monkeypatch.setattr(_notifications.LogWatcher, "should_query", lambda _: False)
    monkeypatch.setattr(_channel, "_SEARCH_EVERY", 0)


async def waiting(store, calls):
    """Returns the tasks of calls, once each has made its first reads."""
    tasks = [asyncio.ensure_future(call) for call in calls]
    for _ in range(3):
        await store.result("none")
    return tasks


async def begun(store, workflow):
    await store.arrive(workflow, "input", 1)
    (turn,) = await store.begin(NOW, HOUR)
    return turn


def cancel(tasks):
    for task in tasks:
        task.cancel()


async def test_idle_watchers_add_no_statement_to_other_workflows(durable, statements, no_polling):
    async def cost(workflow):
        turn = await begun(durable, workflow)
        statements.clear()
        await durable.checkpointer.publish(turn.holder, "step", ["a word"])
        await durable.finish(turn, 1)
        return len(statements)

    alone = await cost("first")
    results = [durable.watch(f"idle/{number}", HOUR) for number in range(50)]
    streams = [durable.checkpointer.published(f"idle/{number}", wait=HOUR) for number in range(50)]
    tasks = await waiting(durable, results + streams)
    assert await cost("second") == alone
    assert not any(task.done() for task in tasks)
    await durable.finish(await begun(durable, "idle/7"), 1)
    await tasks[7]
    assert sum(task.done() for task in tasks) == 1
    cancel(tasks)


@linux
async def test_a_commit_of_another_store_costs_one_query(durable, other, statements, no_polling):
    tasks = await waiting(durable, [durable.watch(f"w/{number}", HOUR) for number in range(50)])
    statements.clear()
    await other.fail(await begun(other, "w/7"), "no piano", None)
    await tasks[7]
    assert len(statements) == 1
    assert sum(task.done() for task in tasks) == 1
    cancel(tasks)


@linux
async def test_another_store_wakes_workers_and_readers_at_once(durable, other, no_polling):
    taking, reading = await waiting(
        durable, [durable.begin(HOUR, HOUR), durable.checkpointer.published("w", wait=HOUR)]
    )
    await durable.checkpointer.supply("elsewhere", "key", 1)  # the worker has looked by then
    await other.arrive("w", "input", 1)
    (turn,) = await taking
    await other.checkpointer.publish(turn.holder, "step", ["a word"])
    assert [entry.value for entry in await reading] == ["a word"]


async def test_polling_finds_every_commit_where_sockets_are_refused(durable, other, monkeypatch):
    def refuse(*_):
        raise RuntimeError("no sockets in this test")

    monkeypatch.setattr(socket, "socket", refuse)
    turn = await begun(other, "w")
    watching, reading = await waiting(
        durable, [durable.watch("w", HOUR), durable.checkpointer.published("w", wait=HOUR)]
    )
    await other.checkpointer.publish(turn.holder, "step", ["a word"])
    assert len(await reading) == 1
    await other.finish(turn, 1)
    await watching


async def test_an_end_between_a_read_and_its_watch_is_seen(durable, no_polling):
    turn = await begun(durable, "w")
    assert await durable.result("w") is None
    await durable.finish(turn, 1)
    await durable.watch("w", HOUR)


async def test_concurrent_result_reads_are_one_statement(durable, statements):
    odd = 'a "quoted" \\ \N{GRINNING FACE} \n id'
    await durable.finish(await begun(durable, odd), 1)
    await durable.fail(await begun(durable, "7"), "no piano", None)
    statements.clear()
    found = await asyncio.gather(*map(durable.result, [odd, "7", "none", odd]))
    assert found == [Finished(1), Failed("no piano"), None, Finished(1)]
    assert len(statements) == 1


async def test_an_unreadable_result_does_not_disturb_its_batch(durable, path):
    for workflow in ("good", "bad"):
        await durable.finish(await begun(durable, workflow), 1)
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute(
            "UPDATE workflow_checkpoint SET value = CAST(x'ff' AS TEXT) WHERE workflow = 'bad'"
        )
    good, bad = await asyncio.gather(*map(durable.result, ["good", "bad"]), return_exceptions=True)
    assert good == Finished(1)
    assert isinstance(bad, sqlite3.Error)


@linux
async def test_a_channel_reaches_the_others_as_they_come_and_go(path, no_polling):
    loop = asyncio.get_running_loop()
    sender, own = Channel(str(path), "test"), asyncio.Event()
    sender.listen(loop, own.set)
    for _ in range(3):
        listener, heard = Channel(str(path), "test"), asyncio.Event()
        listener.listen(loop, heard.set)
        for _ in range(600):  # more than the socket holds
            sender.notify()
        await heard.wait()
        listener.close()
    assert not own.is_set()
    sender.close()
