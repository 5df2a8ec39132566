"""What a transactional step publishes is committed with its record."""

import asyncio
import signal
import sys

import pytest
import sqlalchemy as sa
from orm_database import SOON, database, url  # noqa: F401

from durable_core import Failed, Finished, GiveUp
from durable_flow.runtime import start, tell
from durable_flow.sqlalchemy import transactional
from orm_worker import Row

# ruff: noqa: F811 (the imported fixtures)

pytestmark = pytest.mark.slow

VALUES = ["begun", {"text": 'a "b" \\ {c}, %s é'}, None, "paid"]

DYING_WORKER = """
import asyncio, os, signal, sys
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker
import durable_core
import durable_flow.runtime
from durable_flow.sqlalchemy import transactional

sessions = sessionmaker(sa.create_engine(sys.argv[1]))
sa.event.listen(sessions, "after_commit", lambda _: os.kill(os.getpid(), signal.SIGKILL))

@transactional(sessions)
def pay(session) -> None:
    durable_flow.runtime.tell("paid")

async def main():
    async with durable_core.open(sys.argv[1]) as store:
        await durable_flow.runtime.Worker(store).settle({"w": lambda run: run.step("pay", pay)})

asyncio.run(main())
"""


async def entries(database, **options):
    return await database.store.checkpointer.published("w", **options)


async def values(database):
    return [entry.value for entry in await entries(database)]


def pay(session) -> None:
    session.execute(sa.insert(Row))
    for value in VALUES:
        tell(value)


@pytest.mark.parametrize("url", ["psycopg", "pysqlite"], indirect=True)
async def test_a_kill_just_after_the_commit_loses_no_entry(database):
    """RUN-TELL-KEPT"""
    await start(database.store, "w")
    worker = await asyncio.create_subprocess_exec(sys.executable, "-c", DYING_WORKER, database.url)
    assert await worker.wait() == -signal.SIGKILL
    assert "pay" in await database.store.checkpointer.load("w")
    assert await values(database) == ["paid"]


async def test_the_entries_need_no_connection_of_the_store(database, monkeypatch):
    """RUN-TELL-KEPT"""

    async def refuse(*_, **__):
        raise ConnectionError

    monkeypatch.setattr(type(database.store.checkpointer), "publish", refuse)
    assert await database.ending(database.step(pay)) == Finished(None)
    assert await values(database) == VALUES


@pytest.mark.parametrize("url", ["psycopg", "aiosqlite"], indirect=True)
async def test_the_entries_of_a_failed_commit_are_published_once(database):
    def fail_at_commit(session) -> None:
        def refuse(_):
            raise GiveUp("no commit")

        sa.event.listen(session, "before_commit", refuse)
        pay(session)

    assert isinstance(await database.ending(database.step(fail_at_commit)), Failed)
    assert (await values(database), database.rows()) == (VALUES, [])


@pytest.mark.parametrize("url", ["asyncpg"], indirect=True)
async def test_on_postgres_progress_is_seen_before_the_commit(database):
    @transactional(database.sessions())
    async def copy(session) -> None:
        tell(1)
        assert await entries(database, wait=SOON)
        tell(2)

    assert await database.ending(copy) == Finished(None)
    assert await values(database) == [1, 2]


@pytest.mark.parametrize("url", ["psycopg"], indirect=True)
async def test_on_postgres_the_commit_wakes_the_readers(database, monkeypatch):
    woken = asyncio.Event()
    monkeypatch.setattr(database.store.checkpointer.bell, "published", lambda _: woken.set())
    await database.ending(database.step(pay))
    await asyncio.wait_for(woken.wait(), SOON.total_seconds())
    assert await values(database) == VALUES
