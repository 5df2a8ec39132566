"""What the function of a step may do while its transaction is open."""

import asyncio
import uuid
from datetime import timedelta
from functools import partial
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
from orm_database import SOON, database, url  # noqa: F401

from durable_core import Finished, Retry
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, checkpoint, last_checkpoint, result, start, tell, told
from durable_flow.sqlalchemy import transactional
from orm_worker import Row

# ruff: noqa: F811 (the imported fixtures)

pytestmark = pytest.mark.slow

on_asyncpg = pytest.mark.parametrize("url", ["asyncpg"], indirect=True)
on_aiosqlite = pytest.mark.parametrize("url", ["aiosqlite"], indirect=True)
MOMENT = timedelta(milliseconds=1)


async def write(session) -> None:
    await session.execute(sa.insert(Row))


async def finish(store, body, workflow="w", attempts=1):
    await start(store, workflow)
    async with Worker(store, retry=Retry(attempts=attempts, first=MOMENT)).running(body):
        return await result(store, workflow, wait=SOON)


CALLS_OF_THE_RUN = {
    "step": lambda run: run.step("inner", asyncio.sleep, 0, returns=object),
    "each": lambda run: run.each("inner", asyncio.sleep, [0, 0], returns=object),
    "tag": lambda run: run.tag("inner", {"a": "b"}),
    "tell": lambda run: run.tell("inner", 1),
    "now": lambda run: run.now("inner"),
    "sleep": lambda run: run.sleep("inner", MOMENT),
    "child": lambda run: run.child("inner", "other/1", None, returns=object),
    "patched": lambda run: run.patched("inner"),
}


def calling_the_run(database):
    async def body(run):
        @transactional(database.sessions())
        async def insert(session) -> None:
            await write(session)
            await CALLS_OF_THE_RUN[run.workflow](run)

        if run.workflow in CALLS_OF_THE_RUN:
            await run.step("row", insert)

    return body


@on_asyncpg
async def test_a_call_of_the_run_commits_by_itself(database):
    names = CALLS_OF_THE_RUN.keys() - {"child", "sleep"}  # no step can wait for these
    for name in sorted(names):
        assert await finish(database.store, calling_the_run(database), name) == Finished(None), name
    assert len(database.rows()) == len(names)


@on_aiosqlite
async def test_a_call_of_the_run_under_the_write_lock_is_refused(database):
    for name in CALLS_OF_THE_RUN:
        ended = await finish(database.store, calling_the_run(database), name)
        assert "inside its transaction" in ended.reason, name
    assert database.rows() == []
    assert {one.workflow for one in await database.store.workflows()} == set(CALLS_OF_THE_RUN)


@on_aiosqlite
async def test_a_call_that_only_reads_its_record_needs_no_lock(database):
    async def body(run):
        @transactional(database.sessions())
        async def insert(session) -> bool:
            await write(session)
            return await run.patched("new")

        return [await run.patched("new"), await run.step("row", insert)]

    assert await finish(database.store, body) == Finished([True, True])


def failing_once(database, inner):
    failures = [ConnectionError()]

    async def body(run):
        @transactional(database.sessions())
        async def outer(session) -> None:
            await inner(run, session)
            if failures:
                raise failures.pop()

        await run.step("row", outer)

    return body


async def in_closure(run, session):
    repository = SimpleNamespace(session=session)

    async def insert() -> None:
        await write(repository.session)

    await run.step("inner", insert)


@on_asyncpg
async def test_an_inner_step_does_not_skip_writes_that_were_rolled_back(database):
    inner_steps = {
        "argument": lambda run, session: run.step("inner", write, session),
        "partial": lambda run, session: run.step("inner", partial(write, session=session)),
        "each": lambda run, session: run.each("inner", write, [session]),
        "closure": in_closure,
    }
    for name, inner in inner_steps.items():
        ended = await finish(database.store, failing_once(database, inner), name, attempts=2)
        assert "call its function directly" in ended.reason, name


@on_asyncpg
async def test_an_inner_step_outside_the_database_runs_once(database):
    charges = []

    async def inner(run, session):
        async def charge() -> None:
            charges.append(run.workflow)

        await write(session)
        await run.step("charge", charge)

    assert await finish(database.store, failing_once(database, inner), attempts=2) == Finished(None)
    assert (charges, len(database.rows())) == (["w"], 1)


@pytest.mark.parametrize("url", ["psycopg", "asyncpg", "pysqlite", "aiosqlite"], indirect=True)
async def test_steps_with_a_limit_and_a_stream_get_through(database):
    def insert(session, number) -> None:
        session.execute(sa.insert(Row).values(id=number))
        tell(number)

    async def insert_async(session, number) -> None:
        await session.run_sync(insert, number)

    step = transactional(database.sessions())(insert_async if database.is_async else insert)

    async def body(run):
        await run.each("row", step, range(5), limit=Limit("rows", at_once=2))

    assert await finish(database.store, body) == Finished(None)
    assert sorted(database.rows()) == [0, 1, 2, 3, 4]
    assert sorted([entry.value async for entry in told(database.store, "w")]) == [0, 1, 2, 3, 4]


@pytest.mark.parametrize(
    ("url", "case"),
    [
        ("psycopg", "uncommitted"),
        ("psycopg2", "uncommitted"),
        ("asyncpg", "uncommitted"),
        ("psycopg", "committed"),
        ("psycopg2", "autocommit"),
        ("asyncpg", "reading"),
    ],
    indirect=["url"],
)
async def test_a_checkpoint_ahead_of_its_rows_is_not_silent(database, caplog, case):
    options = {"isolation_level": "AUTOCOMMIT"} if case == "autocommit" else {}
    sessions = database.sessions(**options)

    def work(session):
        done = last_checkpoint(int, 0)
        session.execute(sa.select(Row) if case == "reading" else sa.insert(Row))
        if case == "committed":
            session.commit()
        checkpoint(done + 1)

    def blocking() -> None:
        with sessions() as session:
            work(session)

    async def asynchronous() -> None:
        async with sessions() as session:
            await session.run_sync(work)

    async def body(run):
        await run.step("rows", asynchronous if database.is_async else blocking)

    workflow = f"{uuid.uuid4()}/1"  # a workflow function is warned of once
    assert await finish(database.store, body, workflow) == Finished(None)
    assert ("before its transaction commits" in caplog.text) == (case == "uncommitted")
