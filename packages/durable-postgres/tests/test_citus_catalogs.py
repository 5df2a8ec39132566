"""What the store makes of the catalogs of Citus, with tables of their shape in plain Postgres.

`conformance/settings/citus` does the same on a cluster.
"""

import psycopg
import pytest

import durable_postgres
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_core.keys import MAX_DURATION as LONG
from durable_flow.runtime import start
from durable_postgres._migrations import migrations
from durable_postgres._schema import printed

# Each migrates a database of its own.
pytestmark = pytest.mark.slow

CATALOGS = """
SET allow_system_table_mods = on;
CREATE TABLE pg_catalog.pg_dist_node (groupid integer);
CREATE TABLE pg_catalog.pg_dist_local_group AS SELECT 0 AS groupid;
CREATE TABLE pg_catalog.pg_dist_partition (
    logicalrelid regclass, partmethod "char", partkey text, colocationid integer);
CREATE FUNCTION pg_catalog.column_to_column_name(regclass, text) RETURNS text RETURN $2;
CREATE TABLE orders (id text)
"""


@pytest.fixture
def coordinator(server):
    """The URL of a database with a store, and a connection to it."""
    server.query("CREATE DATABASE like_citus")
    url = f"{server.url.rpartition('/')[0]}/like_citus"
    try:
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute(printed())
            connection.execute(CATALOGS)
            yield url, connection
    finally:
        server.query("DROP DATABASE like_citus WITH (FORCE)")


async def insert(cursor):
    await cursor.execute("INSERT INTO orders VALUES ('a')")


async def test_transactions_work_until_a_worker_node_is_added(coordinator):
    url, operator = coordinator

    async def add_node():
        operator.execute("INSERT INTO pg_dist_node VALUES (1)")

    async with (
        durable_postgres.open(url, create=False) as store,
        await psycopg.AsyncConnection.connect(url, autocommit=True) as connection,
    ):
        holder = await store.checkpointer.claim("w", LONG, LONG)
        await store.checkpointer.transact(holder, "before", insert)
        async with connection.transaction():
            await start(store.joined(connection), "before")

        with pytest.raises(Misconfigured, match="--on-coordinator"):
            async with connection.transaction():
                await (await store.guest()).apply(connection, holder, "during", add_node)
        with pytest.raises(Misconfigured, match="--on-coordinator"):
            await store.checkpointer.transact(holder, "after", insert)
        with pytest.raises(Misconfigured, match="--on-coordinator"):
            async with connection.transaction():
                await start(store.joined(connection), "after")
        assert list(await store.checkpointer.load("w")) == ["before"]
    assert operator.execute("SELECT count(*) FROM orders").fetchone() == (1,)


async def test_the_error_for_a_restored_dump_names_the_command(coordinator):
    url, operator = coordinator
    operator.execute(f"CREATE TABLE workflow_layout AS SELECT {migrations()[-1][0]} AS version")
    with pytest.raises(SchemaMismatch, match=r"restore of a pg_dump: run .* --layout=citus"):
        async with durable_postgres.open(url):
            pass
