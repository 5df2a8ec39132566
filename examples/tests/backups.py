"""Real stores that a test can back up and restore, while no process has them open."""

import shutil
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from urllib.parse import urlsplit

import psycopg
import redis

import durable_flow
from durable_conformance import servers
from durable_flow.runtime import Worker


class Restorable:
    url: str

    @asynccontextmanager
    async def running(self, workflows):
        """Yields the open store, and a function that runs all workflows that are due."""
        async with durable_flow.open(self.url) as store:
            yield store, partial(Worker(store).settle, workflows)


class SqliteFile(Restorable):
    def __init__(self, folder):
        self._live, self._copy = folder / "live", folder / "copy"
        self._live.mkdir()
        self.url = f"sqlite:///{self._live / 'shop.db'}"

    def back_up(self):
        shutil.copytree(self._live, self._copy)

    def restore(self):
        shutil.rmtree(self._live)
        shutil.copytree(self._copy, self._live)


class PostgresDatabase(Restorable):
    def __init__(self, server_url, url, copy_url):
        self._server_url = server_url
        self._live, self._copy = (urlsplit(one).path[1:] for one in (url, copy_url))
        self.url = url

    def back_up(self):
        self._replace(self._copy, source=self._live)

    def restore(self):
        self._replace(self._live, source=self._copy)

    def _replace(self, name, source):
        with psycopg.connect(self._server_url, autocommit=True) as operator:
            operator.execute(f"DROP DATABASE {name} WITH (FORCE)".encode())
            operator.execute(f"CREATE DATABASE {name} TEMPLATE {source}".encode())


@contextmanager
def postgres_database(server):
    with servers.fresh_database(server) as url, servers.fresh_database(server) as copy_url:
        yield PostgresDatabase(server.url, url, copy_url)


class RedisKeys(Restorable):
    def __init__(self, url):
        self.url = url
        self._copy = {}

    def back_up(self):
        with redis.Redis.from_url(self.url) as server:
            self._copy = {key: server.dump(key) for key in server.scan_iter()}

    def restore(self):
        with redis.Redis.from_url(self.url) as server:
            server.flushdb()
            for key, value in self._copy.items():
                if value is not None:  # or it expired during the backup
                    server.restore(key, 0, value)
