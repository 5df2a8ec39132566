"""Plain connections of each driver, however the application has set them up."""

from contextlib import closing

import aiosqlite
import asyncpg
import psycopg
import psycopg2
import psycopg2.extras
import pytest
from psycopg.rows import dict_row

import durable_core
from durable_core.errors import Misconfigured
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import joined, start

pytestmark = pytest.mark.slow

CONNECT = {
    "psycopg": lambda url: psycopg.connect(url, row_factory=dict_row),
    "psycopg2": lambda url: psycopg2.connect(url, cursor_factory=psycopg2.extras.RealDictCursor),
}


async def ids(store):
    return [listed.workflow for listed in await store.workflows()]


@pytest.mark.parametrize("driver", CONNECT)
def test_a_blocking_connection_with_dict_rows(driver, postgres_database):
    with (
        BlockingClient(postgres_database, schema='100%s "odd"') as client,
        closing(CONNECT[driver](postgres_database)) as connection,
    ):
        for number, end in ((1, connection.rollback), (2, connection.commit)):
            assert client.joined(connection).start(f"w/{number}", number).first
            end()
        connection.autocommit = True
        with pytest.raises(Misconfigured, match="transaction open"):
            client.joined(connection).start("w/3")
        assert client.call(ids) == ["w/2"]


async def test_a_connection_of_an_asyncpg_pool(postgres_database):
    async with (
        durable_core.open(postgres_database, schema='100%s "odd"') as store,
        asyncpg.create_pool(postgres_database, min_size=1) as pool,
        pool.acquire() as connection,
    ):
        with pytest.raises(Misconfigured, match="transaction open"):
            await start(joined(store, connection), "w/0")
        for number, end in ((1, "rollback"), (2, "commit")):
            await (transaction := connection.transaction()).start()
            await start(joined(store, connection), f"w/{number}", number)
            await getattr(transaction, end)()
        assert await ids(store) == ["w/2"]


async def test_an_aiosqlite_connection(tmp_path):
    path = tmp_path / "app.db"
    async with durable_core.open(path) as store, aiosqlite.connect(path) as connection:
        for number, end in ((1, connection.rollback), (2, connection.commit)):
            await connection.execute("BEGIN")
            await start(joined(store, connection), f"w/{number}", number)
            await end()
        assert await ids(store) == ["w/2"]
