"""SQLAlchemy's sessions and connections, on every driver."""

import asyncio
import functools
from dataclasses import dataclass
from datetime import timedelta

import pytest
import sqlalchemy as sa
from orm_database import (  # noqa: F401
    ASYNC,
    BLOCKING,
    SOON,
    add_row,
    database,
    done,
    on_postgres,
    url,
)
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import scoped_session, sessionmaker

import durable_core
import durable_flow.runtime
from durable_conformance.servers import fresh_database
from durable_conformance.testing import crash_everywhere
from durable_core import Finished
from durable_core.errors import Misconfigured, NotAsked
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker, answer, cancel, joined, result, send, signal, start
from durable_flow.sqlalchemy import transactional
from orm_worker import Row

# ruff: noqa: F811 (the imported fixtures)

pytestmark = pytest.mark.slow

# For what does not depend on the driver: each database, and each kind of session.
on_two = pytest.mark.parametrize("url", ["psycopg", "aiosqlite"], indirect=True)


async def test_a_start_commits_and_rolls_back_with_the_session(database):
    async with database.session() as session:
        for number, end in ((1, session.rollback), (2, session.commit)):
            options = {"queue": "q", "tags": {"a": "%s"}, "delay": SOON, "ahead": SOON}
            await start(joined(database.store, session), f"w/{number}", "é%s'", **options)
            session.add(Row(id=number))
            await done(end())
    assert database.rows() == [2]
    assert [one.workflow for one in await database.store.workflows(tags={"a": "%s"})] == ["w/2"]
    assert await database.store.checkpointer.load("w/1") == {}
    assert (await database.store.checkpointer.load("w/2"))["input"] == "é%s'"


async def test_a_connection_that_has_not_begun_commits_it(database):
    connection = await done(database.engine().connect())
    await durable_flow.runtime.start_many(joined(database.store, connection), {"a": 1, "b": 2})
    await send(joined(database.store, connection), "c", "hello", start=3)
    assert await database.store.workflows() == []
    await done(connection.commit())
    await done(connection.close())
    assert [one.workflow for one in await database.store.workflows()] == ["a", "b", "c"]


@on_two
async def test_answer_signal_send_and_cancel(database):
    async def body(run):
        return [await run.awaiting("a", int), await run.awaiting("b", int)]

    store = database.store
    await durable_flow.runtime.start_many(store, {"w": None, "cancelled": None})
    await Worker(store).settle(body)
    async with database.session() as session:
        client = joined(store, session)
        with pytest.raises(NotAsked) as refused:
            await answer(client, "w", "b", 0)
        assert refused.value.waiting == ("a",)
        await answer(client, "w", "a", 1)
        await signal(client, "w", "b", 2)
        await send(client, "cancelled", "hello")
        await cancel(client, "cancelled")
        await done(session.commit())
    await Worker(store).settle(body)
    assert await result(store, "w") == Finished([1, 2])
    assert (await result(store, "cancelled")).cancelled


@on_postgres
async def test_the_commit_wakes_a_worker_that_does_not_poll(database, monkeypatch):
    monkeypatch.setattr("durable_postgres._notifications.POLL_WITH_LISTEN", 3600.0)
    store = database.store
    waiting = asyncio.create_task(store.begin(timedelta(hours=1), timedelta(minutes=5)))
    while not store.checkpointer.bell.is_listening:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    async with database.session() as session:
        await start(joined(store, session), "w")
        await asyncio.wait([waiting], timeout=0.2)  # so that the look after LISTEN is over
        await done(session.commit())
    assert [turn.holder.workflow for turn in await waiting] == ["w"]


async def test_autocommit_is_refused(database):
    async with database.session(isolation_level="AUTOCOMMIT") as session:
        with pytest.raises(Misconfigured, match="transaction open"):
            await start(joined(database.store, session), "w")
    assert await database.store.workflows() == []


@on_postgres
async def test_stricter_isolation_is_refused(database):
    async with database.session(isolation_level="REPEATABLE READ") as session:
        with pytest.raises(Misconfigured, match="READ COMMITTED"):
            await start(joined(database.store, session), "w")
    failed = await database.ending(database.step(add_row, isolation_level="SERIALIZABLE"))
    assert "READ COMMITTED" in failed.reason


@on_postgres
async def test_another_database_with_a_store_is_refused(database, shared_postgres):
    with fresh_database(shared_postgres) as other:
        async with durable_core.open(other):
            pass
        other_url = other.replace("postgresql", database.url.partition("://")[0], 1)
        async with database.session(other_url) as session:
            with pytest.raises(Misconfigured, match="no commit can hold both"):
                await start(joined(database.store, session), "w")


async def test_parallel_steps_with_savepoints_each_write_once(database):
    def insert(session) -> None:
        with pytest.raises(sa.exc.IntegrityError), session.begin_nested():
            session.execute(sa.insert(Row).values([{"id": -1}, {"id": -1}]))
        add_row(session)

    step = database.step(insert)

    async def body(run):
        await asyncio.gather(*(run.step(f"row {n}", step, returns=object) for n in range(5)))

    await start(database.store, "w")
    await Worker(database.store).settle(body)
    assert await result(database.store, "w") == Finished(None)
    assert len(database.rows()) == 5


def commits_quietly(session):
    with pytest.raises(Misconfigured):
        session.commit()


def uses_another_database(session):
    other = sa.create_engine("sqlite://", poolclass=sa.NullPool)
    session.execute(sa.select(1), bind_arguments={"bind": other})


MISTAKES = {
    "commit": (lambda session: session.commit(), "tried to end its transaction"),
    "hidden commit": (commits_quietly, "tried to end its transaction"),
    "rollback": (lambda session: session.rollback(), "tried to end its transaction"),
    "SQL commit": (lambda session: session.execute(sa.text("COMMIT")), "tried to end its"),
    "connection commit": (lambda session: session.connection().commit(), "tried to end its"),
    "transaction commit": (lambda session: session.get_transaction().commit(), "tried to end its"),
    "begin": (lambda session: session.begin(), "use begin_nested()"),
    "second database": (uses_another_database, "used a second database"),
}


@pytest.mark.parametrize(
    ("mistake", "url"),
    [
        ("commit", "psycopg"),
        ("hidden commit", "asyncpg"),
        ("rollback", "aiosqlite"),
        ("connection commit", "psycopg2"),
        ("transaction commit", "psycopg_async"),
        ("begin", "pysqlite"),
        ("second database", "psycopg"),
        *(("SQL commit", driver) for driver in BLOCKING + ASYNC),  # it bypasses the session
    ],
    indirect=["url"],
)
async def test_wrong_use_commits_nothing(database, mistake):
    make_mistake, advice = MISTAKES[mistake]

    def insert(session) -> None:
        add_row(session)
        session.flush()
        make_mistake(session)

    failed = await database.ending(database.step(insert))
    assert database.rows() == []
    assert advice in failed.reason


@pytest.mark.parametrize("url", ["pysqlite"], indirect=True)
@pytest.mark.parametrize("mistake", MISTAKES)
async def test_wrong_use_leaves_no_transaction_in_the_pool(database, mistake):
    make_mistake, advice = MISTAKES[mistake]
    engine = sa.create_engine(database.url)

    @transactional(sessionmaker(engine))
    def insert(session) -> None:
        add_row(session)
        session.flush()
        make_mistake(session)

    failed = await database.ending(insert)
    with engine.connect() as connection:
        assert not connection.connection.driver_connection.in_transaction
    engine.dispose()
    assert advice in failed.reason


@on_two
async def test_outside_a_workflow_it_is_an_ordinary_transaction(database):
    await done(database.step(add_row)())
    assert len(database.rows()) == 1


@pytest.mark.parametrize("url", ["pysqlite", "aiosqlite"], indirect=True)
async def test_function_and_session_must_be_of_one_kind(database):
    async def asynchronous(session) -> None: ...

    function = add_row if database.is_async else asynchronous
    failed = await database.ending(transactional(database.sessions())(function))
    assert "sessionmaker" in failed.reason


@pytest.mark.parametrize("url", ["aiosqlite"], indirect=True)
async def test_an_async_function_may_have_a_plain_decorator(database):
    async def insert(session) -> None:
        add_row(session)

    @functools.wraps(insert)
    def logged(session):
        return insert(session)

    assert await database.ending(transactional(database.sessions())(logged)) == Finished(None)
    assert len(database.rows()) == 1


@pytest.mark.parametrize("url", ["psycopg"], indirect=True)
async def test_a_session_in_an_outer_transaction_is_refused(database):
    with database.observer.begin() as outer:
        failed = await database.ending(transactional(sessionmaker(outer))(add_row))
    assert "in a transaction already" in failed.reason


@pytest.mark.parametrize("url", BLOCKING, indirect=True)
def test_a_blocking_client_joins_a_scoped_session(url):
    session = scoped_session(sessionmaker(sa.create_engine(url, poolclass=sa.NullPool)))
    with BlockingClient(url) as client:
        for number, end in ((1, session.rollback), (2, session.commit)):
            client.joined(session).start(f"w/{number}")
            end()
        assert [one.workflow for one in client.workflows()] == ["w/2"]
    session.remove()


@pytest.mark.parametrize("url", ["aiosqlite"], indirect=True)
def test_a_blocking_client_refuses_an_async_session(url):
    with pytest.raises(Misconfigured, match="which is async"):
        BlockingClient(url).joined(async_sessionmaker(create_async_engine(url))())


async def test_crash_everywhere_commits_a_step_once_on_the_real_store(database):
    def body_with(step):
        async def body(run):
            await run.step("row", step, returns=object)
            await run.sleep("later", SOON)

        return body

    await crash_everywhere(body_with(database.step(add_row)), store=database.store)
    assert len(database.rows()) == 1

    def commits(session):
        session.execute(sa.text("COMMIT"))

    careless = database.step(commits)
    with pytest.raises(Misconfigured, match="tried to end its transaction"):
        await crash_everywhere(body_with(careless), store=database.url)


@pytest.mark.parametrize("url", ["pysqlite"], indirect=True)
async def test_redis_refuses_the_step_by_name(database, own_redis):
    async with durable_core.open(own_redis.url) as database.store:
        failed = await database.ending(database.step(add_row))
    assert "which RedisDurable cannot do" in failed.reason
    assert database.rows() == []
    with BlockingClient(own_redis.url) as client, database.observer.begin() as connection:
        with pytest.raises(Misconfigured, match="RedisDurable cannot write in a transaction"):
            await asyncio.to_thread(client.joined, connection)


def test_the_decorator_needs_a_sessionmaker():
    with pytest.raises(Misconfigured, match=r"@transactional\(Session\)"):
        transactional(add_row)


@pytest.mark.parametrize("url", ["psycopg", "pysqlite"], indirect=True)
async def test_each_with_keywords_through_partial(database):
    @transactional(database.sessions())
    def insert(session, number: int, *, times: int) -> int:
        session.add(Row(id=number * times))
        return number * times

    async def body(run):
        return await run.each("row", functools.partial(insert, times=10), [1, 2, 3])

    await start(database.store, "w")
    await Worker(database.store, limit=2).settle(body)
    assert await result(database.store, "w") == Finished([10, 20, 30])
    assert sorted(database.rows()) == [10, 20, 30]


@pytest.mark.parametrize("url", ["pysqlite", "aiosqlite"], indirect=True)
async def test_a_method_is_a_step(database):
    """RUN-STEP-TRANSACTIONAL: the session comes after `self` or `cls`."""
    step = transactional(database.sessions())

    def insert(session, number):
        session.add(Row(id=number))
        return number

    def of_its_kind(function):
        @functools.wraps(function)
        async def asynchronous(*args):
            return function(*args)

        return asynchronous if database.is_async else function

    class Rows:
        first = 10

        @step
        @of_its_kind
        def add(this, session, number: int) -> int:
            return insert(session, this.first + number)

        @classmethod
        @step
        @of_its_kind
        def add_by_class(cls, session, number: int) -> int:
            return insert(session, cls.first + number)

        @staticmethod
        @step
        @of_its_kind
        def add_alone(session, number: int) -> int:
            return insert(session, number)

    async def body(run):
        return [
            await run.step("bound", Rows().add, 1),
            await run.step("partial", functools.partial(Rows().add, 2)),
            await run.step("unbound", Rows.add, Rows(), 3),
            await run.step("class", Rows.add_by_class, 4),
            await run.step("static", Rows().add_alone, 5),
        ]

    await start(database.store, "w")
    await Worker(database.store).settle(body)
    assert await result(database.store, "w") == Finished([11, 12, 13, 14, 5])
    assert await done(Rows().add(6)) == 16
    assert sorted(database.rows()) == [5, 11, 12, 13, 14, 16]
    with pytest.raises(Misconfigured, match="put @classmethod on top"):
        step(classmethod(insert))


@dataclass(frozen=True)
class Declined(Exception):
    code: str


@on_two
async def test_a_frozen_exception_fails_the_step_as_itself(database):
    def decline(session) -> None:
        add_row(session)
        raise Declined("no funds")

    await database.ending(database.step(decline))
    assert "Declined" in (await database.store.failure("w")).reason
    assert database.rows() == []
