"""What the conformance suite cannot see of the hints for cached workflows."""

import asyncio
import sqlite3
import subprocess
import sys
from contextlib import closing
from datetime import timedelta

import pytest

from durable_sqlite import SqliteDurable

NOW, MOMENT, HOUR = timedelta(0), timedelta(microseconds=1), timedelta(hours=1)

DYING_KEEPER = """
import asyncio, os, sys
from datetime import timedelta
from durable_sqlite import SqliteDurable

async def main():
    store = SqliteDurable.at(sys.argv[1])
    (turn,) = await store.begin(timedelta(0), timedelta(hours=1))
    store.prefer(turn, timedelta(hours=1))
    await store.pause(turn, None)
    os._exit(0)

asyncio.run(main())
"""


async def keep(store, workflow, period):
    await store.arrive(workflow, "input", 1)
    (turn,) = await store.begin(NOW, HOUR)
    store.prefer(turn, period)
    await store.pause(turn, None)


def rows_in(path):
    counts = "SELECT count(*), (SELECT count(*) FROM workflow_keeper) FROM workflow_cached"
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(counts).fetchone()


async def test_workers_delete_what_has_expired(tmp_path):
    path = tmp_path / "store.db"
    async with SqliteDurable.at(path) as brief, SqliteDurable.at(path) as lasting:
        await keep(brief, "a", MOMENT)
        for _ in range(3):
            await keep(lasting, "b", HOUR)
        assert rows_in(path) == (2, 2)
        await lasting.begin(NOW, HOUR, worker="worker")
    assert rows_in(path) == (1, 1)


async def test_an_idle_keeper_reports_more_room(tmp_path):
    path = tmp_path / "store.db"
    async with SqliteDurable.at(path) as keeper:
        await keep(keeper, "w", HOUR)
        assert await keeper.begin(MOMENT, HOUR, limit=4) == []
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("SELECT room FROM workflow_keeper").fetchall() == [(4,)]


@pytest.mark.skipif(sys.platform == "darwin", reason="macOS cannot tell that a process has died")
async def test_nobody_waits_for_a_keeper_whose_process_has_died(tmp_path):
    path = tmp_path / "store.db"
    async with SqliteDurable.at(path) as store:
        await store.arrive("w", "input", 1)
        command = [sys.executable, "-c", DYING_KEEPER, path]
        await asyncio.to_thread(subprocess.run, command, check=True)
        assert rows_in(path) == (1, 1)
        await store.deliver("w", 1)
        assert len(await store.begin(MOMENT, HOUR)) == 1
