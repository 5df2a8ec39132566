"""The URL that an application has for its own driver opens the store."""

from urllib.parse import urlsplit

import pytest
from psycopg.conninfo import conninfo_to_dict
from pydantic import PostgresDsn
from sqlalchemy import make_url

import durable_core
import durable_postgres
from durable_core.errors import Misconfigured
from durable_flow.runtime import start
from durable_postgres._urls import for_libpq


@pytest.mark.parametrize(
    ("parse", "opener"),
    [(str, durable_core.open), (PostgresDsn, durable_core.open), (make_url, durable_postgres.open)],
)
@pytest.mark.usefixtures("migrated")
async def test_the_url_of_asyncpg_opens_the_store(url, parse, opener):
    given = url.replace("postgresql:", "postgresql+asyncpg:")
    async with opener(parse(f"{given}?ssl=disable&prepared_statement_cache_size=0")) as store:
        assert (await start(store, "w", 1)).first


@pytest.mark.usefixtures("migrated")
async def test_the_host_may_be_in_the_query_with_its_port(url):
    address = urlsplit(url)
    given = make_url(f"postgresql://{address.username}@{address.path}")
    given = given.update_query_pairs([("host", f"{address.hostname}:{address.port}")] * 2)
    async with durable_core.open(given) as store:
        assert (await start(store, "w", 1)).first


@pytest.mark.parametrize(
    ("query", "wanted"),
    [
        ("ssl=require", {"sslmode": "require"}),
        ("ssl=true", {"sslmode": "require"}),
        ("ssl=verify_full&sslrootcert=ca", {"sslmode": "verify-full", "sslrootcert": "ca"}),
        ("sslmode=verify-full&ssl=true", {"sslmode": "verify-full"}),
        ("sslmode=require&sslmode=require", {"sslmode": "require"}),
        ("sslmode=verify-ca&ssl=verify-ca", {"sslmode": "verify-ca"}),
        ("host=one:1&host=two", {"host": "one,two", "port": "1,"}),
        ("host=::1", {"host": "::1"}),
    ],
)
def test_libpq_gets_what_the_url_means(query, wanted):
    assert conninfo_to_dict(for_libpq(f"postgresql+asyncpg://?{query}")) == wanted


@pytest.mark.parametrize(
    "query", ["ssl=yes", "ssl=", "ssl=require&sslmode=disable", "ssl=true&sslmode=disable"]
)
def test_an_unclear_mode_is_refused_without_the_password(query):
    with pytest.raises(Misconfigured, match="ssl=") as refused:
        for_libpq(f"postgresql://ada:secret@/shop?{query}")
    assert "secret" not in str(refused.value)


@pytest.mark.parametrize(
    ("rest", "cause"),
    [
        ("/shop?sslmode=require&pgbouncer=true", "no parameter pgbouncer"),
        ("/shop?schema=public", "option of the store"),
        ("/shop?sslmode=require&sslmode=disable", "two values for sslmode"),
        ("/shop?host=one&host=two", "two values for host"),
        ("/shop?options=-c a=b", "value of options"),
        ("ada:100%@/shop", "percent-encode the password"),
        ("ada:a b@/shop", "percent-encode the password"),
        ("/shop?password=a&b=c", "password=, or a parameter after it"),
        ("/shop&password=a", "not a parameter of its own"),
        ("ada:secret/shop", "port is not a number"),
    ],
)
async def test_a_refusal_names_its_cause(rest, cause):
    with pytest.raises(Misconfigured, match=cause):
        async with durable_postgres.open(f"postgresql://{rest}"):
            pass


def test_a_space_may_follow_the_comma_between_hosts():
    read = conninfo_to_dict(for_libpq("postgresql://ada:1?x@one:1, two:2/shop?ssl=require"))
    assert (read["host"], read["port"], read["password"]) == ("one,two", "1,2", "1?x")


@pytest.mark.slow
async def test_a_database_may_have_an_at_in_its_name(server):
    server.query('CREATE DATABASE "shop@eu"')
    url = f"postgresql://postgres:unused@127.0.0.1:{server.port}/shop@eu"
    async with durable_postgres.open(url) as store:
        assert (await start(store, "w", 1)).first
