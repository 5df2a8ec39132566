"""The tables of hints, after a migration of the application has dropped them."""

import asyncio
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest

import durable_sqlite
from durable_sqlite import _schema
from durable_sqlite.__main__ import main

MINUTE = timedelta(minutes=1)


@pytest.mark.parametrize("by_command", [False, True])
async def test_opening_or_migrating_the_file_restores_them(tmp_path, by_command):
    path = tmp_path / "shop.db"
    async with durable_sqlite.open(f"sqlite:///{path}") as store:
        await store.arrive("w", "input", None)
    with closing(sqlite3.connect(path)) as file:
        file.executescript("DROP TABLE workflow_cached; DROP TABLE workflow_keeper")

    if by_command:
        assert await asyncio.to_thread(main, ["migrate", str(path)]) == 0
    async with durable_sqlite.open(f"sqlite:///{path}", create=not by_command) as store:
        (turn,) = await store.begin(MINUTE, MINUTE)
        store.prefer(turn, MINUTE)
        await store.pause(turn, None)
        await store.deliver("w", "hello")
        assert len(await store.begin(MINUTE, MINUTE)) == 1


async def test_a_migration_restores_them_too(tmp_path):
    path = tmp_path / "shop.db"
    with closing(sqlite3.connect(path)) as file:
        file.executescript("".join(_schema.migrations()[:4]))
        file.executescript("DROP TABLE workflow_cached; DROP TABLE workflow_keeper")

    assert await asyncio.to_thread(main, ["migrate", str(path)]) == 0

    assert _schema.missing(str(path)) == ""
