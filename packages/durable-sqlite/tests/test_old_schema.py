"""A file of schema version 1: migrated when it may be, and otherwise used as it is."""

import sqlite3
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import pytest

from durable_core.contract import Finished, Slot, Start
from durable_core.errors import SchemaMismatch
from durable_sqlite import SqliteDurable, _schema
from durable_sqlite.__main__ import main

NOW, MINUTE = timedelta(0), timedelta(minutes=1)


@pytest.fixture
def old(path: Path) -> Path:
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript(_schema.migrations()[0])
    return path


async def test_workflows_run_on_a_file_that_may_not_be_migrated(old):
    async with SqliteDurable.at(old, create=False) as store:
        await store.arrive("w", "input", 1)
        await store.start_many([Start("later", delay=MINUTE)])
        await store.resume_queue("default")
        assert [(queue.queue, queue.due) for queue in await store.queues()] == [("default", 1)]
        (turn,) = await store.begin(NOW, MINUTE, limit=2, worker="one")
        await store.hand_back(turn, NOW)
        (turn,) = await store.begin(NOW, MINUTE)
        await store.finish(turn, 2)
        assert await store.result("w") == Finished(2)
        assert await store.tags_of("w") == {}
        assert await store.workflows(tags={"a": "b"}) == []
        assert await store.delete("w") == 2
    assert "workflow_tag" in _schema.missing(str(old))


async def test_what_needs_the_new_tables_is_refused_until_they_are_there(old):
    starts = [Start("plain"), Start("tagged", tags={"a": "b"})]
    async with SqliteDurable.at(old, create=False) as store:
        for call in (store.start_many(starts), store.pause_queue("default")):
            with pytest.raises(SchemaMismatch, match="python -m durable_sqlite migrate"):
                await call
        assert await store.workflows() == []
        async with SqliteDurable.at(old) as migrating:
            await migrating.pause_queue("default")
        await store.start_many(starts)
        assert await store.tags_of("tagged") == {"a": "b"}
        assert await store.begin(NOW, MINUTE) == []


def test_migrate_says_what_it_did(old, capsys):
    assert main(["migrate", str(old)]) == main(["migrate", str(old)]) == 0
    first, second = capsys.readouterr().out.splitlines()
    assert first.endswith(f"migrated from schema version 1 to {_schema.VERSION}")
    assert second.endswith("nothing was changed")


async def test_a_joined_client_works_on_such_a_file(old):
    async with SqliteDurable.at(old, create=False) as store:
        with closing(sqlite3.connect(old, isolation_level=None)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            await store.joined(connection).arrive("w", "input", 1)
            connection.execute("COMMIT")
        assert len(await store.begin(NOW, MINUTE)) == 1


@pytest.mark.parametrize("version", [1, 2, 3, 4])
async def test_limits_and_views_work_on_each_older_schema(path, version):
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("".join(_schema.migrations()[:version]))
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
    assert _schema.version_of(str(path)) == version
