"""Jobs with SQLAlchemy: enqueued in a session, and exactly once under `@transactional`."""

import asyncio
from contextlib import nullcontext

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

from durable_core import Finished
from durable_core.errors import Misconfigured, NotEncodable
from durable_flow.blocking import BlockingClient
from durable_flow.jobs import eager
from durable_flow.runtime import Worker
from durable_flow.sqlalchemy import transactional
from orm_worker import Base, Row


@pytest.fixture
def sessions(url_for):
    engine = sa.create_engine(url_for("pysqlite"), poolclass=sa.NullPool)
    Base.metadata.create_all(engine)
    return sessionmaker(engine)


@pytest.fixture
def client(url_for):
    with BlockingClient(url_for("pysqlite")) as client:
        client.connect()
        yield client


@pytest.fixture(params=[nullcontext, eager], autouse=True)
def mode(request):
    with request.param():
        yield


def settle(client, *jobs):
    client.call(lambda store: Worker(store).settle(jobs))


def rows(sessions):
    with sessions() as session:
        return session.scalars(sa.select(Row.id).order_by(Row.id)).all()


def test_a_job_is_enqueued_only_if_its_session_commits(client, sessions):
    calls = []
    note = client.job(lambda text: calls.append(text), name="note")
    with sessions() as session:
        note.options(connection=session).delay("rolled back")
        session.rollback()
        session.add(Row(id=1))
        note.options(connection=session).delay("committed")
        savepoint = session.begin_nested()
        note.options(connection=session).delay("savepoint rolled back")
        savepoint.rollback()
        with session.begin_nested():
            note.options(connection=session).delay("savepoint")
        assert calls == []
        session.commit()
        note.options(connection=session).delay("closed")
    settle(client, note)
    assert sorted(calls) == ["committed", "savepoint"]


def test_a_transactional_job_gets_its_session_and_enqueues_in_it(client, sessions):
    @client.job(name="add")
    @transactional(sessions)
    def add(session, number: int) -> int:
        session.add(Row(id=number))
        if number == 1:
            add.options(connection=session).delay(2)
        return number

    handle = add.delay(1)
    settle(client, add)
    assert (rows(sessions), handle.result()) == ([1, 2], Finished(1))
    with pytest.raises(NotEncodable, match="model Row"):
        add.delay(Row(id=3))
    with pytest.raises(Misconfigured, match="put @job above @transactional"):
        transactional(sessions)(add)


async def test_async_sessions(client, sessions, url_for):
    engine = create_async_engine(url_for("aiosqlite"), poolclass=sa.NullPool)
    async_sessions = async_sessionmaker(engine)

    @client.job(name="add")
    @transactional(async_sessions)
    async def add(session, number):
        session.add(Row(id=number))

    async with async_sessions() as session:
        await add.options(connection=session).adelay(1)
        await session.rollback()
        await add.options(connection=session).adelay(2)
        await session.commit()
    await asyncio.to_thread(settle, client, add)
    assert rows(sessions) == [2]
