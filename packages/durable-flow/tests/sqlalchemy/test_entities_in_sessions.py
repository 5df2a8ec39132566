"""A message to an entity is part of the transaction of SQLAlchemy in which it is sent."""

import asyncio

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from wallets import Pay, wallet

import durable_core
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient
from durable_flow.runtime import Worker, joined


def on_postgres(*drivers):
    return [pytest.param(driver, marks=pytest.mark.slow) for driver in drivers]


async def payments(url, key):
    async with durable_core.open(url) as store:
        await Worker(store).settle([wallet])
        return (await wallet.state(store, key)).payments


@pytest.mark.parametrize("driver", ["pysqlite", *on_postgres("psycopg", "psycopg2")])
def test_a_blocking_session(url_for, driver):
    engine = sa.create_engine(url := url_for(driver))
    with BlockingClient(url) as client, Session(engine) as session:
        client.connect()
        for cents, end in enumerate([session.rollback, session.commit] * 2, 1):
            session.execute(sa.text(f"CREATE TABLE IF NOT EXISTS t{cents} (id int)"))
            session.execute(sa.text(f"INSERT INTO t{cents} VALUES (1)"))
            client.joined(session).send(wallet, 7, Pay(cents), once=(cents + 1) // 2)
            end()
            assert asyncio.run(payments(url, 7)) == [2, 4][: cents // 2]
    engine.dispose()


@pytest.mark.parametrize("driver", ["aiosqlite", *on_postgres("psycopg_async", "asyncpg")])
async def test_an_async_session(url_for, driver):
    engine = create_async_engine(url := url_for(driver))
    async with durable_core.open(url) as store, AsyncSession(engine) as session:
        await store.describe()
        for cents, end in enumerate([session.rollback, session.commit] * 2, 1):
            await wallet.send(joined(store, session), 7, Pay(cents), once=(cents + 1) // 2)
            await end()
            assert await payments(url, 7) == [2, 4][: cents // 2]
        client = joined(store, session)
        for call in (
            wallet.ask(client, 7, Pay(1), once=3),
            wallet.state(client, 7),
            wallet.delete(client, 7),
        ):
            with pytest.raises(Misconfigured, match=r"only send\(\) can be part"):
                await call
    await engine.dispose()
