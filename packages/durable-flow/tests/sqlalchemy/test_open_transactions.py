"""The application's transaction is never lost or split in silence, and no call waits for it."""

import asyncio
import sqlite3
import threading
import uuid
from contextvars import Context
from datetime import UTC, datetime, timedelta

import psycopg
import pytest
import sqlalchemy as sa
from orm_database import SOON, add_row, database, done, on_postgres, url  # noqa: F401
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session

import durable_core
from durable_conformance import servers
from durable_core import Finished, Retry
from durable_core.errors import Misconfigured
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import (
    Worker,
    ask,
    checkpoint,
    delete,
    joined,
    last_checkpoint,
    result,
    revive,
    send,
    signal,
    start,
    start_many,
    tell,
)
from durable_flow.schedule import schedule, trigger
from orm_worker import Row

# ruff: noqa: F811 (the imported fixtures)

pytestmark = pytest.mark.slow

POSTGRES = ["psycopg", "psycopg2", "psycopg_async", "asyncpg"]
on_each_postgres_driver = pytest.mark.parametrize("url", POSTGRES, indirect=True)
on_sqlite = pytest.mark.parametrize("url", ["pysqlite", "aiosqlite"], indirect=True)
TWICE = Retry(attempts=2, first=timedelta(milliseconds=1))


async def ids(store):
    return [listed.workflow for listed in await store.workflows()]


def plain(url):
    return durable_core.backend.urls.normalize(url)


async def write(session):
    session.add(Row())
    await done(session.flush())


async def finish(store, body, workflow="w"):
    await start(store, workflow)
    async with Worker(store, retry=Retry(attempts=1)).running(body):
        return await result(store, workflow, wait=SOON)


# A joined call that fails


@on_each_postgres_driver
async def test_a_failed_call_leaves_the_transaction_usable(database):
    store = database.store
    await start(store, "z")
    with psycopg.connect(plain(database.url)) as other:
        await signal(joined(store, other), "z", "packed", True)
        async with database.session() as session:
            await write(session)
            await done(session.execute(sa.text("SET LOCAL lock_timeout = '20ms'")))
            with pytest.raises(Exception, match="lock timeout"):
                await signal(joined(store, session), "z", "paid", True)
            await start(joined(store, other), "zz")
            with pytest.raises(Exception, match="lock timeout"):  # in its second statement
                await start_many(
                    joined(store, session), dict.fromkeys([*map(str, range(150)), "zz"])
                )
            await start(joined(store, session), "later")
            await done(session.commit())
        other.rollback()
    assert len(database.rows()) == 1
    assert await ids(store) == ["later", "z"]


@pytest.mark.parametrize("url", ["psycopg_async", "asyncpg"], indirect=True)
async def test_a_cancelled_call_leaves_the_transaction_usable(database):
    store = database.store
    await start(store, "w")
    with psycopg.connect(plain(database.url)) as other:
        await signal(joined(store, other), "w", "packed", True)
        async with database.session() as session:
            await write(session)
            for turns in (*range(1, 12), None):  # at each of its statements, and at the lock
                call = asyncio.create_task(signal(joined(store, session), "w", "paid", True))
                for _ in range(turns or 0):
                    await asyncio.sleep(0)
                while not turns and not other.execute(WAITING).fetchall():  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
                call.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await call
            await session.commit()
    assert len(database.rows()) == 1


WAITING = "SELECT FROM pg_locks WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid))"


@pytest.mark.parametrize("url", ["psycopg_async"], indirect=True)
async def test_a_failed_call_does_not_undo_a_concurrent_one(database):
    store = database.store
    with psycopg.connect(plain(database.url)) as other:
        await start(joined(store, other), "held")
        async with await psycopg.AsyncConnection.connect(plain(database.url)) as connection:
            await connection.execute("SET LOCAL lock_timeout = '20ms'")
            calls = [start(joined(store, connection), name) for name in ("a", "held", "b")]
            ended = await asyncio.gather(*calls, return_exceptions=True)
        other.rollback()
    assert [isinstance(one, Exception) for one in ended] == [False, True, False]
    assert await ids(store) == ["a", "b"]


@on_each_postgres_driver
async def test_a_call_that_loses_the_connection_makes_the_commit_fail(database):
    async with database.session() as session:
        await write(session)
        process = await done(session.scalar(sa.text("SELECT pg_backend_pid()")))
        with database.observer.connect() as connection:
            connection.execute(sa.text(f"SELECT pg_terminate_backend({process}, 60000)"))
        with pytest.raises(Exception, match=r"connection|transaction open"):
            await start(joined(database.store, session), "w")
        with pytest.raises(sa.exc.SQLAlchemyError):
            await done(session.commit())


@on_sqlite
async def test_when_sqlite_rolls_everything_back_the_session_knows(database):
    async with database.session() as session:
        await write(session)
        await done(session.execute(sa.text(ROLLS_BACK)))
        with pytest.raises(sqlite3.Error, match="rolled back your whole transaction"):
            await start(joined(database.store, session), "w")
        with pytest.raises(sa.exc.PendingRollbackError):
            await done(session.commit())
        await done(session.rollback())
        await write(session)
        await done(session.commit())
    assert len(database.rows()) == 1


# as a full disk or an interrupt may
ROLLS_BACK = """
CREATE TEMP TRIGGER fails BEFORE INSERT ON workflow_checkpoint
BEGIN SELECT RAISE(ROLLBACK, 'no room'); END
"""


# What a step writes


async def test_a_rollback_takes_the_checkpoints_with_it(database):
    failures = [ConnectionError()]

    def insert(session) -> int:
        for number in range(last_checkpoint(int, 0), 4):
            if number == 2 and failures:
                raise failures.pop()
            session.execute(sa.insert(Row).values(id=number))
            checkpoint(number + 1)
            tell(number)
        return last_checkpoint(int)

    async def body(run):
        return await run.step("rows", database.step(insert), returns=int, retry=TWICE)

    assert await finish(database.store, body) == Finished(4)
    assert sorted(database.rows()) == [0, 1, 2, 3]


@on_sqlite
async def test_a_checkpoint_under_the_lock_of_an_ordinary_step_is_refused(database):
    def blocking() -> None:
        with database.sessions().begin() as session:
            checkpoint(1)
            session.execute(sa.insert(Row))
            checkpoint(2)

    async def asynchronous() -> None:
        async with database.sessions().begin() as session:
            await checkpoint(1)
            await session.execute(sa.insert(Row))
            await checkpoint(2)

    async def body(run):
        await run.step("rows", asynchronous if database.is_async else blocking)

    assert "call it after the commit" in (await finish(database.store, body)).reason
    records = await database.store.checkpointer.load("w")
    assert [value for value in records.values() if value in (1, 2)] == [1]


@pytest.mark.parametrize("url", ["psycopg", "pysqlite"], indirect=True)
async def test_a_call_beside_the_transaction_of_a_step_is_not_silent(database, caplog):
    with BlockingClient(database.url) as client:

        def starts(session) -> None:
            client.start("other/1")

        async def body(run):
            await run.step("row", database.step(starts), returns=object)

        workflow = f"{uuid.uuid4()}/1"  # a workflow function is warned of once
        ended = await finish(database.store, body, workflow)
    if "sqlite" in database.url:
        assert "your own open transaction" in ended.reason
    else:
        assert ended == Finished(None)
        assert "outside its transaction" in caplog.text


@on_postgres
async def test_a_step_may_check_its_constraints(database):
    def checks(session) -> bool:
        session.execute(sa.text("CREATE TABLE part (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)"))
        with pytest.raises(sa.exc.IntegrityError, match="part_id_key"), session.begin_nested():  # noqa: PT012
            session.execute(sa.text("INSERT INTO part VALUES (1), (1)"))
            session.execute(sa.text("SET CONSTRAINTS ALL IMMEDIATE"))
        session.execute(sa.text("set constraints all immediate; -- traced"))
        add_row(session)
        return True

    assert await database.ending(database.step(checks)) == Finished(True)
    assert len(database.rows()) == 1


@on_sqlite
async def test_steps_take_turns_at_the_write_lock(database):
    """Within a workflow, and between workflows."""
    inside = []
    most = []

    step = database.step(add_row)
    attempt = step.attempt

    async def counted(*args):
        inside.append(None)
        most.append(len(inside))
        try:
            await attempt(*args)
        finally:
            inside.pop()

    step.attempt = counted

    async def body(run):
        await asyncio.gather(*(run.step(f"row {n}", step, returns=object) for n in range(3)))

    await start_many(database.store, dict.fromkeys("abcd"))
    await Worker(database.store).settle(body)
    assert most == [1] * 12
    assert len(database.rows()) == 12


# A client's call inside an open transaction

CALLS = {
    "send": lambda store: send(store, "w", "hello"),
    "ask": lambda store: ask(store, "w", "hello"),
    "delete": lambda store: delete(store, "w"),
    "in a task": lambda store: asyncio.create_task(delete(store, "w")),
}
ON_SQLITE = {
    "start": lambda store: start(store, "w"),
    "revive": lambda store: revive(store, "w"),
    "schedule": lambda store: schedule(store, "report", "@daily"),
    "pause_queue": lambda store: store.pause_queue("default"),
    "sweep": lambda store: store.sweep(datetime.now(UTC)),
}


async def test_no_call_waits_for_the_lock_of_its_caller(database):
    store = database.store
    await start(store, "w")
    async with database.session() as session:
        await write(session)
        if "sqlite" not in database.url:
            await signal(joined(store, session), "w", "paid", True)
            await start(store, "unrelated")
            await start(store, "w")  # a repeat takes no lock
            await start(joined(store, session), "new")
            with pytest.raises(Misconfigured, match="your own open transaction"):
                await start(store, "new")
        for call in (CALLS | ON_SQLITE if "sqlite" in database.url else CALLS).values():
            with pytest.raises(Misconfigured, match="your own open transaction"):
                await call(store)
        await done(session.commit())
        assert await delete(store, "w")
    assert len(database.rows()) == 1


@pytest.mark.parametrize("url", ["asyncpg", "aiosqlite"], indirect=True)
async def test_a_refused_delete_leaves_the_family_alone(database):
    async def body(run):
        if run.workflow == "leaf":
            return await run.awaiting("never", int)
        return await run.child("child", "w" if run.workflow == "top" else "leaf", None, returns=int)

    store = database.store
    await start(store, "top")
    await Worker(store).settle(body)
    before = [await store.checkpointer.load(workflow) for workflow in ("top", "leaf")]
    async with database.session() as session:
        await send(joined(store, session), "w", "hello")
        with pytest.raises(Misconfigured, match="your own open transaction"):
            await delete(store, "w")
        for call in (delete, trigger, lambda client, name: schedule(client, name, "@daily")):
            with pytest.raises(Misconfigured, match="a joined client only writes"):
                await call(joined(store, session), "w")
    assert [await store.checkpointer.load(workflow) for workflow in ("top", "leaf")] == before


@pytest.mark.parametrize("url", ["asyncpg", "aiosqlite"], indirect=True)
async def test_a_task_that_nobody_awaits_waits_for_the_commit(database, monkeypatch):
    monkeypatch.setattr("durable_core.backend._callers._GRACE", 3600.0)
    await start(database.store, "w")
    async with database.session() as session:
        await signal(joined(database.store, session), "w", "paid", True)
        deleting = asyncio.create_task(delete(database.store, "w"))
        await asyncio.wait([deleting], timeout=0.3)
        await session.commit()
    assert await deleting == 2


@pytest.mark.parametrize("url", ["psycopg", "pysqlite"], indirect=True)
def test_a_blocking_client_says_why_it_cannot_wait(url):
    with BlockingClient(url) as client:
        client.start("w")
        with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
            client.joined(connection).cancel("w")
            for call in (lambda: client.delete("w"), lambda: client.ask("w", 1)):
                with pytest.raises(Misconfigured, match="after the commit"):
                    call()
        assert client.delete("w") == 2


@pytest.mark.parametrize("url", ["pysqlite"], indirect=True)
def test_only_a_write_lock_on_the_same_file_is_in_the_way(url, tmp_path, caplog):
    elsewhere = sa.create_engine(f"sqlite:///{tmp_path}/other.db", poolclass=sa.NullPool)
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    with BlockingClient(url) as client:
        client.connect()
        with elsewhere.begin() as writer, engine.connect() as connection:
            writer.exec_driver_sql("BEGIN IMMEDIATE")
            connection.exec_driver_sql("BEGIN")
            connection.exec_driver_sql("SELECT count(*) FROM workflow_checkpoint").all()
            client.start("w")
            connection.rollback()
            connection.exec_driver_sql("BEGIN IMMEDIATE")
            assert client.result("w", wait=timedelta(hours=1)) is None
            with pytest.raises(Misconfigured, match="would wait forever"):
                next(client.told("w"))
    assert "result() does not wait" in caplog.text


@pytest.mark.parametrize("url", ["pysqlite"], indirect=True)
def test_a_session_that_began_in_another_context_is_noticed(url):
    """As when a dependency of FastAPI has looked the user up."""
    with BlockingClient(url) as client, Session(sa.create_engine(url)) as session:
        client.start("w")
        Context().run(session.execute, sa.select(1))
        session.execute(sa.text("BEGIN IMMEDIATE"))
        with pytest.raises(Misconfigured, match="your own open transaction"):
            client.revive("w")
    session.bind.dispose()


@pytest.mark.parametrize("url", ["psycopg", "pysqlite"], indirect=True)
def test_the_lock_of_another_thread_is_waited_for(url):
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    with BlockingClient(url) as client, engine.connect() as connection:
        client.start("w")
        client.joined(connection).send("w", "of an earlier transaction")
        connection.commit()
        locked = threading.Event()

        def request():
            with engine.begin() as other:
                client.joined(other).send("w", "hello")
                locked.set()
                threading.Event().wait(0.4)

        (thread := threading.Thread(target=request)).start()
        locked.wait()
        assert client.delete("w") == 3
        thread.join()


# Postgres


@on_each_postgres_driver
async def test_the_transaction_sends_no_notification(database):
    """Its commit would hold a lock of the whole server. The store sends one afterwards."""
    async with await psycopg.AsyncConnection.connect(plain(database.url), autocommit=True) as other:
        await other.execute(f"LISTEN {await database.store.checkpointer.bell.channel()}")
        async with database.session() as session:
            process = await done(session.scalar(sa.text("SELECT pg_backend_pid()")))
            await start(joined(database.store, session), "w")
            await done(session.commit())
        (first,) = [notice async for notice in other.notifies(stop_after=1)][:1]
    assert first.pid != process


@pytest.mark.parametrize("url", ["psycopg"], indirect=True)
@pytest.mark.parametrize("closes", [False, True])
async def test_another_process_is_woken_after_the_commit(database, monkeypatch, closes):
    monkeypatch.setattr("durable_postgres._notifications.POLL_WITH_LISTEN", 3600.0)
    store = database.store
    waiting = asyncio.create_task(store.begin(timedelta(hours=1), timedelta(minutes=5)))
    while not store.checkpointer.bell.is_listening:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    async with durable_core.open(database.url) as web, database.session() as session:
        await start(joined(web, session), "w")
        await asyncio.wait([waiting], timeout=0.2)  # so that the look after LISTEN is over
        session.commit()
        if not closes:
            await waiting
    assert [turn.holder.workflow for turn in await waiting] == ["w"]


async def test_behind_a_pooler_with_one_connection(own_postgres):
    """The first call needs no second connection, and asyncpg leaves no statement on the server."""
    with servers.pgbouncer(own_postgres, settings={"default_pool_size": "1"}) as pooler:
        engine = create_async_engine(
            pooler.url.replace("postgresql:", "postgresql+asyncpg:"),
            poolclass=sa.NullPool,
            connect_args={"prepared_statement_name_func": lambda: f"own_{uuid.uuid4()}"},
        )
        async with durable_core.open(pooler.url) as store:
            async with engine.begin() as connection:
                await connection.execute(sa.text("SELECT 1"))
                await start(joined(store, connection), "w", tags={"a": "b"})
                await signal(joined(store, connection), "w", "paid", True)
                names = await connection.scalars(sa.text("SELECT name FROM pg_prepared_statements"))
                assert [name for name in names if "asyncpg" in name] == []
            assert await ids(store) == ["w"]
