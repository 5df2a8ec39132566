"""A blocking client works on after Ctrl+C or a time limit has raised inside one of its calls."""

import asyncio
from functools import partial

import pytest
from sqlalchemy import create_engine, text
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.orm import Session

import durable_flow.runtime
from conformance.scenarios.interrupts.checks import new_key, trial
from conformance.scenarios.interrupts.client_calls import order
from conformance.scenarios.interrupts.databases import insert
from conformance.scenarios.interrupts.interrupting import TimeLimit, signals
from durable_flow import BlockingClient

pytestmark = pytest.mark.slow

BRIDGE = ("durable_flow._bridge.",)
JOINING = (
    "durable_postgres._borrowed",
    "durable_postgres._guest",
    "durable_postgres._savepoints",
    "durable_sqlite._borrowed",
    "durable_sqlite._guest",
    "durable_sqlite._starts",
)

# What comes before, and the call that is interrupted.
CALLS = {
    "write": (BlockingClient.connect, lambda client: client.start(new_key())),
    "listing": (BlockingClient.connect, lambda client: client.runs(order, limit=2)),
    "first_call": (BlockingClient.close, lambda client: client.start(new_key())),
    "close": (BlockingClient.connect, BlockingClient.close),
}


@pytest.mark.parametrize(
    ("name", "kind", "error"),
    [
        ("write", "sqlite", KeyboardInterrupt),
        ("write", "postgres", TimeLimit),
        ("listing", "redis", KeyboardInterrupt),
        ("first_call", "sqlite", TimeLimit),
        ("close", "sqlite", KeyboardInterrupt),
    ],
)
async def test_a_later_write_is_stored(name, error, client, observer):
    prepare, call = CALLS[name]
    for signal in signals(error, BRIDGE):
        async with trial(signal):
            await asyncio.to_thread(prepare, client)
            await asyncio.to_thread(signal.interrupt, partial(call, client))
            later = new_key()
            await asyncio.to_thread(client.send, later, "hello", start=None)
            assert await observer.checkpointer.load(later)


@pytest.fixture
def engine(database, driver):
    engine = create_engine(database.url_for(driver), pool_size=1, max_overflow=0)
    yield engine
    engine.dispose()


@pytest.mark.parametrize(
    ("kind", "driver", "error"),
    [
        ("sqlite", "pysqlite", KeyboardInterrupt),
        ("postgres", "psycopg", KeyboardInterrupt),
        ("postgres", "psycopg2", TimeLimit),
    ],
)
async def test_a_commit_keeps_the_rows_and_no_half_start(error, engine, client, database, observer):
    def request_commits(key, signal):
        with Session(engine) as session:
            session.execute(text(insert(key)))
            signal.interrupt(lambda: client.joined(session).start(key))
            try:
                session.commit()
            except SQLAlchemyError:
                return False
        return True

    await asyncio.to_thread(client.connect)
    for signal in signals(error, JOINING):
        async with trial(signal):
            key = new_key()
            is_committed = await asyncio.to_thread(request_commits, key, signal)
            assert database.has_row(key) == is_committed
            if listed := await durable_flow.runtime.status(observer, key):
                assert is_committed
                assert listed.state == "due"
