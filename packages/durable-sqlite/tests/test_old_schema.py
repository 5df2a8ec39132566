"""A file of an earlier schema version: migrated if it may be. Otherwise only version 4 is used."""

import sqlite3
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import pytest

from durable_core.contract import Slot, Start
from durable_core.errors import SchemaMismatch
from durable_sqlite import SqliteDurable, _schema
from durable_sqlite.__main__ import main

NOW, MINUTE = timedelta(0), timedelta(minutes=1)


def create(path: Path, version: int) -> None:
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("".join(_schema.migrations()[:version]))


@pytest.fixture(params=[1, 2, 3])
def version(request: pytest.FixtureRequest, path: Path) -> int:
    """The version of the file at `path`, which is too old to be used as it is."""
    create(path, request.param)
    return request.param


async def test_opening_migrates_the_file(path, version):
    async with SqliteDurable.at(path) as store:
        await store.start_many([Start("w", tags={"a": "b"})])
        assert await store.tags_of("w") == {"a": "b"}
    assert _schema.version_of(str(path)) == _schema.VERSION


async def test_a_file_that_may_not_be_migrated_is_refused_until_it_is(path, version):
    store = SqliteDurable.at(path, create=False)
    with pytest.raises(SchemaMismatch, match=f"version {version}, .* -m durable_sqlite migrate"):
        await store.prepare()
    assert _schema.version_of(str(path)) == version

    assert main(["migrate", str(path)]) == 0

    async with SqliteDurable.at(path, create=False) as store:
        assert (await store.arrive("w", "input", 1)).first


async def test_a_joined_client_refuses_it_and_leaves_the_transaction_open(path, version):
    store = SqliteDurable.at(path, create=False)
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("BEGIN IMMEDIATE")
        with pytest.raises(SchemaMismatch, match="python -m durable_sqlite migrate"):
            await store.joined(connection).arrive("w", "input", 1)
        connection.execute("COMMIT")
        assert connection.execute("SELECT * FROM workflow_checkpoint").fetchall() == []


def test_migrate_says_what_it_did(path, version, capsys):
    assert main(["migrate", str(path)]) == main(["migrate", str(path)]) == 0
    first, second = capsys.readouterr().out.splitlines()
    assert first.endswith(f"migrated from schema version {version} to {_schema.VERSION}")
    assert second.endswith("nothing was changed")


async def test_a_joined_client_works_on_version_4(path):
    create(path, 4)
    async with SqliteDurable.at(path, create=False) as store:
        await store.arrive("deleted", "input", 1)
        with closing(sqlite3.connect(path, isolation_level=None)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            await store.joined(connection).arrive("w", "input", 1)
            assert await store.joined(connection).delete("deleted") == 1
            connection.execute("COMMIT")
        assert len(await store.begin(NOW, MINUTE, limit=2)) == 1


async def test_limits_and_views_work_on_version_4(path):
    create(path, 4)
    slots = [Slot("at once", "s", 1), Slot("rate", "s", 2, MINUTE)]
    async with SqliteDurable.at(path, create=False) as store:
        await store.start_many([Start("a"), Start("b"), Start("c")])
        first, second = await store.begin(NOW, MINUTE, limit=2)
        assert await store.acquire(first.holder, slots, MINUTE) is None
        assert await store.acquire(second.holder, slots, MINUTE) is not None
        await store.vacate(first.holder, slots, MINUTE)
        assert await store.acquire(second.holder, slots, MINUTE) is None
        assert await store.acquire(first.holder, [Slot("rate", "t", 2, MINUTE)], MINUTE) is not None
        assert (await store.counts())["due"] == 1
        assert [queue.due for queue in await store.queues()] == [1]
        assert [one.workflow for one in await store.due(await store.scheduler.now())] == ["c"]
    assert _schema.version_of(str(path)) == 4
