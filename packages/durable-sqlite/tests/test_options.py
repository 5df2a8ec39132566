"""What start options, tags and retention cost here, and what the conformance kit cannot reach."""

import asyncio
import subprocess
import sys
from datetime import timedelta

import pytest

from durable_core.backend.microseconds import micros
from durable_core.contract import Start
from durable_sqlite import SqliteDurable, _transaction

NOW, MINUTE, HOUR = timedelta(0), timedelta(minutes=1), timedelta(hours=1)


@pytest.fixture
def skip_ahead(monkeypatch):
    def skip(duration):
        earlier = _transaction.clock
        monkeypatch.setattr(_transaction, "clock", lambda: earlier() + micros(duration))

    return skip


async def first(store):
    (turn,) = await store.begin(NOW, HOUR)
    return turn


async def test_priority_holds_for_every_kind_of_wakeup(durable, skip_ahead):
    backlog = [Start(f"backlog/{number}") for number in range(10)]
    await durable.start_many([*backlog, Start("urgent", delay=MINUTE, ahead=HOUR)])
    assert (await first(durable)).holder.workflow == "backlog/0"
    skip_ahead(MINUTE)
    turn = await first(durable)
    assert turn.holder.workflow == "urgent"  # the end of a delay
    await durable.pause(turn, None)
    await durable.arrive("urgent", "answer", 1)
    turn = await first(durable)
    assert turn.holder.workflow == "urgent"  # an answer
    await durable.fail(turn, "once more", MINUTE)
    assert (await first(durable)).holder.workflow == "backlog/1"
    skip_ahead(MINUTE)
    turn = await first(durable)
    assert turn.holder.workflow == "urgent"  # a retry
    skip_ahead(timedelta(seconds=20))
    await durable.renew(turn)
    skip_ahead(timedelta(seconds=20))
    assert (await first(durable)).holder.workflow == "backlog/2"
    skip_ahead(timedelta(seconds=20))
    assert (await first(durable)).holder.workflow == "urgent"  # a renewed lease that has expired


async def test_a_search_costs_as_much_as_its_rarest_filter(durable):
    common = [Start(f"w/{number:04}", tags={"shop": "a"}) for number in range(1_000)]
    await durable.start_many([*common, Start("z", tags={"shop": "a", "customer": "7"})])
    instructions = []
    await durable.checkpointer.connection.read(
        lambda tx: tx.connection.set_progress_handler(lambda: instructions.append(1), 1)
    )
    found = await durable.workflows(tags={"shop": "a", "customer": "7"}, state="due", limit=5)
    assert [one.workflow for one in found] == ["z"]
    assert len(instructions) < len(common)


async def test_retention_deletes_while_a_worker_waits(path):
    async with SqliteDurable.at(path, retention=timedelta(milliseconds=20)) as store:
        await store.start_many([Start("done", tags={"a": "b"}), Start("sleeps", delay=HOUR)])
        await store.finish(await first(store), 1)
        waiting = asyncio.create_task(store.begin(HOUR, HOUR))
        while await store.result("done") is not None:  # noqa: ASYNC110 nothing announces a deletion
            await asyncio.sleep(0.005)
        assert await store.tags_of("done") == {}
        assert [one.workflow for one in await store.workflows()] == ["sleeps"]
    assert await waiting == []


CLOSES_AT_EXIT = """
import asyncio, atexit, sys

loop = asyncio.new_event_loop()
atexit.register(lambda: print(loop.run_until_complete(close())))

from durable_sqlite import SqliteDurable

async def close():
    await store.arrive("w", "k", 1)
    await store.aclose()
    return "closed"

store = SqliteDurable.at(sys.argv[1])
loop.run_until_complete(store.arrive("w", "input", 1))
"""


@pytest.mark.slow
def test_an_exit_handler_may_use_and_close_the_store(path):
    done = subprocess.run(
        [sys.executable, "-c", CLOSES_AT_EXIT, path], capture_output=True, text=True, timeout=60
    )
    assert done.stdout == "closed\n", done.stderr
