"""The guides' `run.transact` takes one item under real faults, since `simulate` refuses it."""

import asyncio
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from datetime import timedelta

import psycopg
import pytest

import durable_core
from durable_conformance.proxy import Proxy
from durable_core import Finished
from durable_flow.runtime import serve
from examples.tests.pages import Page

pytestmark = pytest.mark.slow

CREATE = "CREATE TABLE stock AS SELECT 'piano' AS item, 3 AS free"
COUNT = "SELECT free FROM stock"


@dataclass
class Shop:
    """A guide's workflow, on a store that has three pianos."""

    guide: str
    name: str
    url: str
    count_free: Callable[[], int]
    input: object = "piano"
    success: object = True

    def __post_init__(self):
        self.workflow = Page(self.guide)[self.name]

    async def start(self):
        async with durable_core.open(self.url) as store:
            await self.workflow.start(store, 1, self.input)

    async def cancel(self):
        async with durable_core.open(self.url) as store:
            await self.workflow.cancel(store, 1)

    async def kill_a_worker(self, moment):
        command = [sys.executable, "-m", "examples.tests.dying_transact"]
        command += [self.guide, self.name, self.url, moment]
        died = await asyncio.to_thread(subprocess.run, command, timeout=120)
        assert died.returncode == -signal.SIGKILL

    async def finish(self, worker_url):
        async with durable_core.open(self.url) as store, serve(worker_url, self.workflow):
            return await self.workflow.result(store, 1, wait=timedelta(minutes=2))


@pytest.fixture
def on_sqlite(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db", isolation_level=None)) as file:
        file.execute(CREATE)
        url = f"sqlite:///{tmp_path}/shop.db"
        yield Shop("exactly-once", "order", url, lambda: file.execute(COUNT).fetchall()[0][0])


@pytest.fixture
def on_postgres(postgres_database):
    def count_free():
        return connection.execute(COUNT).fetchone()[0]

    with psycopg.connect(postgres_database, autocommit=True) as connection:
        connection.execute(CREATE)
        yield Shop("postgres", "reservation", postgres_database, count_free, input=None)


@pytest.fixture
def on_redis(own_redis):
    def count_free():
        return int(own_redis.call("HGET", stock, "piano"))

    stock = Page("redis")["STOCK"]
    own_redis.call("HSET", stock, "piano", 3)
    return Shop("redis", "order", own_redis.url, count_free, success="reserved")


@pytest.fixture
def shop(request):
    return request.getfixturevalue(f"on_{request.param}")


# A script of Redis is one request.
@pytest.mark.parametrize(
    ("shop", "is_cancelled"), [("sqlite", True), ("postgres", False)], indirect=["shop"]
)
async def test_a_kill_before_the_commit_takes_nothing(shop, is_cancelled):
    await shop.start()
    await shop.kill_a_worker("before")
    assert shop.count_free() == 3
    if is_cancelled:
        await shop.cancel()
        assert (await shop.finish(shop.url)).cancelled
    else:
        assert await shop.finish(shop.url) == Finished(shop.success)
    assert shop.count_free() == (3 if is_cancelled else 2)


@pytest.mark.parametrize(
    ("shop", "is_cancelled"),
    [("sqlite", False), ("postgres", True), ("redis", False)],
    indirect=["shop"],
)
async def test_a_kill_after_the_commit_takes_no_second_item(shop, is_cancelled):
    await shop.start()
    await shop.kill_a_worker("after")
    assert shop.count_free() == 2
    if is_cancelled:
        await shop.cancel()
    assert await shop.finish(shop.url) == Finished(shop.success)
    assert shop.count_free() == 2


@pytest.mark.parametrize(
    ("shop", "update"),
    [("postgres", b"UPDATE stock"), ("redis", b"{durable}/stock")],
    indirect=["shop"],
)
async def test_a_connection_that_is_cut_at_the_update_takes_one_item(shop, update):
    await shop.start()
    with Proxy(shop.url) as proxy:
        fault = proxy.lose_reply(update)
        assert await shop.finish(proxy.url) == Finished(shop.success)
    assert fault.struck
    assert shop.count_free() == 2
