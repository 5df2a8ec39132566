"""A test with the parameter `kind` gets a database, the store under test, and a second client."""

from contextlib import closing

import pytest

import durable_core
from conformance.harnesses.postgres import yielding_psycopg
from conformance.scenarios.interrupts import databases
from durable_conformance import servers
from durable_flow import BlockingClient

# The class of each kind, and the fixture that it is made from.
KINDS = {
    "sqlite": (databases.Sqlite, "tmp_path"),
    "postgres": (databases.Postgres, "unsynced_postgres"),
    "postgres_shared_pool": (databases.SharedPool, "unsynced_postgres"),
    "postgres_serializable": (databases.Serializable, "unsynced_postgres"),
    "redis": (databases.Redis, "unsynced_redis"),
}


@pytest.fixture(scope="session")
def unsynced_postgres():
    with servers.postgres(settings={"fsync": "off", "jit": "off"}) as server:
        yield server


@pytest.fixture(scope="session")
def unsynced_redis():
    with servers.redis(appendfsync="no") as server:
        yield server


@pytest.fixture
def database(kind, request):
    make, source = KINDS[kind]
    with yielding_psycopg(), closing(make(request.getfixturevalue(source))) as database:
        yield database


@pytest.fixture
async def observer(database):
    """A client that is never interrupted, and sees only what is committed."""
    async with durable_core.open(database.plain_url) as store:
        yield store


@pytest.fixture
async def store(database, observer):
    async with database.open() as store:
        yield store


@pytest.fixture
def client(database, observer):
    with closing(BlockingClient(database.url)) as client:
        yield client


@pytest.fixture
def job(client):
    @client.job(name="mail")
    def mail(to: str) -> None:
        pass

    return mail
