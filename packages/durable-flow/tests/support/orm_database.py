"""A database with a store and a table, for each driver of SQLAlchemy."""

import inspect
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

import durable_core
from durable_core.backend.urls import normalize
from durable_flow.runtime import Worker, result, start
from durable_flow.sqlalchemy import transactional
from orm_worker import Base, Row

BLOCKING = ["psycopg", "psycopg2", "pysqlite"]
ASYNC = ["psycopg_async", "asyncpg", "aiosqlite"]
SOON = timedelta(seconds=30)


class Database:
    """An engine of either kind, and the store in its database."""

    def __init__(self, url, store):
        self.url, self.store = url, store
        self.is_async = any(f"+{driver}:" in url for driver in ASYNC)
        blocking_url = normalize(url).replace("postgresql://", "postgresql+psycopg://")
        self.observer = sa.create_engine(blocking_url, poolclass=sa.NullPool)
        Base.metadata.create_all(self.observer)

    def engine(self, url=None, **options):
        create = create_async_engine if self.is_async else sa.create_engine
        return create(url or self.url, poolclass=sa.NullPool, **options)

    def sessions(self, url=None, **options):
        return (async_sessionmaker if self.is_async else sessionmaker)(self.engine(url, **options))

    @asynccontextmanager
    async def session(self, url=None, **options):
        session = self.sessions(url, **options)()
        try:
            yield session
        finally:
            await done(session.close())

    def step(self, function, **options):
        """Makes a step of a function of a blocking session."""

        async def asynchronous(session) -> object:
            return await session.run_sync(function)

        return transactional(self.sessions(**options))(asynchronous if self.is_async else function)

    async def ending(self, step):
        async def body(run):
            return await run.step("row", step, returns=object)

        await start(self.store, "w")
        await Worker(self.store).settle(body)
        return await result(self.store, "w")

    def rows(self):
        with self.observer.connect() as connection:
            return connection.scalars(sa.select(Row.id)).all()


async def done(value):
    return await value if inspect.isawaitable(value) else value


@pytest.fixture(params=BLOCKING + ASYNC)
def url(request, url_for):
    return url_for(request.param)


@pytest.fixture
async def database(url):
    async with durable_core.open(url) as store:
        yield Database(url, store)


on_postgres = pytest.mark.parametrize("url", ["psycopg", "psycopg2", "asyncpg"], indirect=True)


def add_row(session) -> None:
    session.add(Row())
