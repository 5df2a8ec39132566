"""A release has created a store, and its server has become a coordinator since."""

import asyncio
import secrets
import subprocess
import sys

import psycopg
import pytest

import durable_postgres
from conformance.compatibility.releases import LAST, RELEASES
from conformance.settings.citus.shop import begun

pytestmark = pytest.mark.slow

FORMAT_2 = [release for release in RELEASES.values() if release.format == 2]

START = """
import asyncio, sys
import durable_core

async def main(url, schema, workflow):
    async with durable_core.open(url, schema=schema) as store:
        await durable_core.start(store, workflow)

asyncio.run(main(*sys.argv[1:]))
"""
ORDERS = """
CREATE TABLE public.orders (id text);
SELECT create_distributed_table('public.orders', 'id', colocate_with => 'none');
GRANT INSERT ON public.orders TO PUBLIC
"""


def execute(node, database, statement):
    with psycopg.connect(node.url, dbname=database, autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else None


def add_citus(cluster, database):
    for node in cluster.workers:
        node.query(f"CREATE DATABASE {database}")
    for node in cluster.nodes:
        execute(node, database, "CREATE EXTENSION citus")
    first = cluster.coordinator
    execute(first, database, f"SELECT citus_set_coordinator_host('127.0.0.1', {first.port})")
    for node in cluster.workers:
        execute(first, database, f"SELECT citus_add_node('127.0.0.1', {node.port})")
    execute(first, database, ORDERS)


async def insert(cursor):
    await cursor.execute("INSERT INTO public.orders VALUES ('one')")


@pytest.mark.parametrize("release", FORMAT_2, ids=lambda release: release.commit)
@pytest.mark.parametrize("schema", ["shop", "My-Shop"])
@pytest.mark.parametrize("upgrader", ["owner", "superuser"])
async def test_the_store_of_a_release_keeps_working(cluster, release, schema, upgrader, tmp_path):
    coordinator = cluster.coordinator
    database = owner = f"shop_{secrets.token_hex(4)}"
    coordinator.query(f"CREATE ROLE {owner} LOGIN")
    coordinator.query(f"CREATE DATABASE {database} OWNER {owner}")
    as_superuser = cluster.url.removesuffix("postgres") + database
    as_owner = as_superuser.replace("postgres@", f"{owner}@")

    async def start_with(release, workflow):
        old = release.unpack(tmp_path / release.commit).environment(
            "durable-core", "durable-postgres"
        )
        command = [sys.executable, "-c", START, as_owner, schema, workflow]
        await asyncio.to_thread(subprocess.run, command, env=old, check=True)

    async def run_the_next(store):
        turn = await begun(store)
        await store.checkpointer.transact(turn.holder, "effect", insert)
        await store.finish(turn, "done")

    await start_with(release, "before")
    add_citus(cluster, database)
    async with durable_postgres.open(
        as_owner if upgrader == "owner" else as_superuser, schema=schema
    ):
        pass
    async with durable_postgres.open(as_owner, schema=schema, create=False) as store:
        await run_the_next(store)
        await start_with(LAST, "after")
        await run_the_next(store)
        assert [listed.state for listed in await store.workflows()] == ["finished"] * 2
    assert execute(coordinator, database, "SELECT count(*) FROM public.orders") == [(2,)]
