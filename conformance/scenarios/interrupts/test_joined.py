"""A call that is cancelled in the application's async transaction leaves the outcome to that."""

from contextlib import suppress
from functools import partial

import pytest
from sqlalchemy import text
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

import durable_flow.runtime
from conformance.scenarios.interrupts.checks import new_key, trial
from conformance.scenarios.interrupts.databases import insert
from conformance.scenarios.interrupts.interrupting import all_cancellations

pytestmark = pytest.mark.slow


@pytest.fixture
async def sessions(database, driver):
    """They share one connection, so each request gets that of the last."""
    engine = create_async_engine(database.url_for(driver), pool_size=1, max_overflow=0)
    yield async_sessionmaker(engine)
    await engine.dispose()


@pytest.fixture
def write(request, store, job):
    """A function that starts the workflow `mail/<key>` in a session."""

    async def start(session, key):
        await durable_flow.runtime.start(durable_flow.runtime.joined(store, session), f"mail/{key}")

    async def send(session, key):
        await durable_flow.runtime.send(
            durable_flow.runtime.joined(store, session), f"mail/{key}", 1, start=None
        )

    async def adelay(session, key):
        await job.options(key=key, connection=session).adelay("ada")

    return {"start": start, "send": send, "adelay": adelay}[request.param]


async def state_of(observer, key):
    listed = await durable_flow.runtime.status(observer, f"mail/{key}")
    return listed.state if listed else None


async def check_next_request(sessions, write, observer):
    key = new_key()
    async with sessions.begin() as session:
        await write(session, key)
    assert await state_of(observer, key) == "due"


async def commits(session):
    try:
        await session.commit()
    except SQLAlchemyError:
        return False
    return True


@pytest.mark.parametrize(
    ("kind", "driver", "write"),
    [
        ("sqlite", "aiosqlite", "start"),
        ("postgres", "psycopg", "adelay"),
        ("postgres", "asyncpg", "send"),
    ],
    indirect=["write"],
)
async def test_a_commit_that_returns_has_kept_the_rows(sessions, write, database, observer):
    for cancellation in all_cancellations():
        async with trial(cancellation):
            key = new_key()
            async with sessions() as session:
                await session.execute(text(insert(key)))
                await cancellation.interrupt(partial(write, session, key))
                is_committed = await commits(session)
            await check_next_request(sessions, write, observer)
            assert database.has_row(key) == is_committed
            assert await state_of(observer, key) in ((None, "due") if is_committed else (None,))


@pytest.mark.parametrize(
    ("kind", "driver", "write"),
    [
        ("sqlite", "aiosqlite", "send"),
        ("postgres", "asyncpg", "start"),
    ],
    indirect=["write"],
)
async def test_nothing_outlives_a_rollback(sessions, write, database, observer):
    for cancellation in all_cancellations():
        async with trial(cancellation):
            key = new_key()
            async with sessions() as session:
                await session.execute(text(insert(key)))
                await cancellation.interrupt(partial(write, session, key))
                with suppress(SQLAlchemyError):  # the store may have closed the connection
                    await session.rollback()
            await check_next_request(sessions, write, observer)
            assert not database.has_row(key)
            assert await state_of(observer, key) is None
