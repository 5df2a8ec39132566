"""The copy with other servers, schemas, roles and poolers."""

import asyncio
import secrets
import subprocess
import sys
from urllib.parse import urlsplit

import pytest

import durable_core
from conformance.scenarios.copying.support import (
    MINUTE,
    answers_of,
    copy,
    fill,
    paused_in,
    refusal,
    sql,
)
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_core import Finished
from durable_core.errors import SchemaMismatch
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker

pytestmark = pytest.mark.slow


@pytest.fixture
def role(new):
    """The name of a role without privileges, and the URL with which it logs in."""
    name = f"role_{secrets.token_hex(4)}"
    sql(new, f"CREATE ROLE {name} LOGIN PASSWORD 'secret'")
    parts = urlsplit(new)
    yield name, parts._replace(netloc=f"{name}:secret@{parts.hostname}:{parts.port}").geturl()
    sql(new, f"DROP OWNED BY {name} CASCADE; DROP ROLE {name}")


def grant_as_in_the_guide(url, schema, name):
    for what in "USAGE ON", "SELECT ON ALL TABLES IN", "EXECUTE ON ALL FUNCTIONS IN":
        sql(url, f"GRANT {what} SCHEMA {schema} TO {name}")


async def answers_at(url, **options):
    async with durable_core.open(url, **options) as store:
        return await answers_of(store)


async def test_a_role_that_owns_only_a_schema_copies_through_pgbouncer(
    old, new, role, shared_postgres
):
    name, _ = role
    schema = "My {flows} 100%"
    sql(new, f'CREATE SCHEMA "{schema}" AUTHORIZATION {name}')
    sql(new, f'ALTER DATABASE "{urlsplit(new).path[1:]}" SET role = {name}')
    await fill(old)
    expected = await answers_at(old)
    try:
        with or_say_so(servers.pgbouncer(shared_postgres)) as bouncer:
            pooled = new.replace(f":{shared_postgres.port}/", f":{bouncer.port}/")
            assert sql(pooled, "SELECT current_user") == [(name,)]
            assert "grant this role CREATE" in await refusal(old, pooled, "--to-option=schema=b")
            await copy(old, pooled, f"--to-option=schema={schema}")
            assert await answers_at(pooled, schema=schema) == expected
    finally:
        sql(new, f'SET ROLE NONE; ALTER DATABASE "{urlsplit(new).path[1:]}" RESET role')


async def test_an_applications_role_is_enough_for_the_source_and_not_for_the_target(new, role):
    name, restricted = role
    await fill(new, schema="a")
    expected = await answers_at(new, schema="a")
    script = [sys.executable, "-m", "durable_postgres", "schema", "b", "4"]  # with partitions
    sql(new, await asyncio.to_thread(subprocess.check_output, script))
    for schema in "ab":
        grant_as_in_the_guide(new, schema, name)
    options = "--from-option=schema=a", "--to-option=schema=b"

    assert "copy as their owner" in await refusal(restricted, restricted, *options)
    sql(new, f"GRANT INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA b TO {name}")
    output = await copy(restricted, restricted, *options)
    assert "durable queue resume default --store FROM_URL --option schema=a" in output
    assert "secret" not in output
    assert await answers_at(restricted, schema="b", create=False) == expected
    assert await paused_in(new, schema="a") == ["default"]


@workflow(limit=lambda number: Limit(f"customer {number % 4}", at_once=1))
async def order(run: Run, number: int) -> int:
    await run.awaiting("go", bool)
    return number


@pytest.mark.parametrize("kind", ["valkey", "cluster"])
async def test_valkey_and_a_cluster_are_sources(kind, new):
    starting = servers.redis_cluster() if kind == "cluster" else servers.redis("valkey")
    options = {"namespace": "shop:[eu]", "partitions": 8}
    with or_say_so(starting) as server:
        old = server.url.replace("redis:", "redis+cluster:") if kind == "cluster" else server.url
        await fill(old, namespace="shop:[eu]2", partitions=1)  # a neighbour, which stays
        async with durable_core.open(old, **options) as store, Worker(store).running([order]):
            for number in range(12):
                await order.start(store, number, number)
            while (counts := await store.counts())["waiting"] + counts["sleeping"] < 12:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        expected = await answers_at(old, **options)
        assert "partitions" in await refusal(old, new, "--from-option=namespace=shop:[eu]")
        await copy(old, new, *(f"--from-option={name}={value}" for name, value in options.items()))
        assert await paused_in(old, **options) == ["default"]
    assert await answers_at(new) == expected
    async with durable_core.open(new) as store, Worker(store).running([order]):
        for number in range(12):
            await order.signal(store, number, "go", True)
        for number in range(12):
            assert await order.result(store, number, wait=MINUTE) == Finished(number)


@pytest.mark.parametrize("encoding", ["SQL_ASCII", "LATIN1"])
async def test_a_database_in_another_encoding_is_refused_by_that_name(old, new, encoding):
    await fill(old)
    name = f"encoded_{secrets.token_hex(4)}"
    sql(new, f"CREATE DATABASE {name} TEMPLATE template0 ENCODING '{encoding}' LOCALE 'C'")
    url = urlsplit(new)._replace(path=f"/{name}").geturl()
    message = f"the encoding {encoding}, and the store needs UTF8"
    try:
        for options in {}, {"schema": "workflows"}:
            with pytest.raises(SchemaMismatch, match=message):
                await fill(url, **options)
        assert message in await refusal(old, url)
        assert message in await refusal(old, url, "--to-option=schema=workflows")
    finally:
        sql(new, f"DROP DATABASE {name} WITH (FORCE)")
