"""An empty database of each kind, with an operator's view of it."""

import sqlite3
from contextlib import asynccontextmanager, closing

import psycopg
import redis
from psycopg_pool import AsyncConnectionPool

import durable_core
from durable_postgres import PostgresDurable

TESTED = "tested"  # the name by which a server knows the connections under test
CREATE_TABLE = "CREATE TABLE orders (id text PRIMARY KEY)"


def insert(key):
    """Returns the statement that adds a row of the application."""
    return f"INSERT INTO orders VALUES ('{key}')"


def _with_option(url, option):
    return f"{url}{'&' if '?' in url else '?'}{option}"


class Database:
    """`url` is for the store under test, and `plain_url` for everybody else."""

    def open(self):
        return durable_core.open(self.url)

    def connections(self):
        return []

    def transactions(self):
        return []

    def close(self):
        self.operator.close()


class SqlDatabase(Database):
    def has_row(self, key):
        return bool(self.operator.execute(f"SELECT 1 FROM orders WHERE id = '{key}'").fetchall())

    def url_for(self, driver):
        """Returns the URL for SQLAlchemy."""
        return self.plain_url.partition("?")[0].replace("://", f"+{driver}://", 1)


class Sqlite(SqlDatabase):
    """Each connection of the store has a thread, so a leak shows among those."""

    def __init__(self, folder):
        path = folder / "store.db"
        self.url = self.plain_url = f"sqlite:///{path}"
        self.operator = sqlite3.connect(path, isolation_level=None)
        self.operator.execute(CREATE_TABLE)
        self._path = path

    def transactions(self):
        with closing(sqlite3.connect(self._path, timeout=0)) as connection:
            try:
                connection.executescript("BEGIN IMMEDIATE; ROLLBACK")
            except sqlite3.OperationalError:
                return ["the write lock"]
        return []


class Postgres(SqlDatabase):
    """The pool has one connection, so that the next call gets that of the cancelled one."""

    def __init__(self, server):
        self.plain_url = server.url
        self.url = _with_option(server.url, f"application_name={TESTED}")
        self.operator = psycopg.connect(server.url, autocommit=True)
        self._of_sessions("pg_terminate_backend(pid)")  # which a failed test has left
        self.operator.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        self.operator.execute(CREATE_TABLE)

    def open(self):
        return durable_core.open(self.url, connections=1)

    def connections(self):
        return self._of_sessions("query")

    def transactions(self):
        return [query for query, began in self._of_sessions("query, xact_start") if began]

    def _of_sessions(self, columns):
        query = f"SELECT {columns} FROM pg_stat_activity WHERE application_name = %s"
        return self.operator.execute(query, [TESTED]).fetchall()


class SharedPool(Postgres):
    """The store borrows from a pool of the application, which is not in autocommit."""

    @asynccontextmanager
    async def open(self):
        pool = AsyncConnectionPool(self.url, min_size=1, max_size=1, open=False)
        async with pool, PostgresDurable.on(pool) as store:
            yield store


class Serializable(Postgres):
    """With this default, the store wraps each statement in a transaction."""

    def __init__(self, server):
        super().__init__(server)
        self.url = _with_option(self.url, "options=-cdefault_transaction_isolation%3Dserializable")


class Redis(Database):
    def __init__(self, server):
        self.plain_url = server.url
        self.url = _with_option(server.url, f"client_name={TESTED}")
        self.operator = redis.Redis.from_url(server.url)
        self.operator.client_kill_filter(_type="normal")  # which a failed test has left
        self.operator.flushall()

    def connections(self):
        return [one["cmd"] for one in self.operator.client_list() if one["name"] == TESTED]


STORES = ("sqlite", "postgres", "redis")
