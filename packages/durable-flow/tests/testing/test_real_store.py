"""`crash_everywhere` with effects that need a database."""

import random
import sqlite3
from contextlib import closing

import pytest

import durable_core
from durable_conformance.servers.fixtures import postgres_database, shared_postgres  # noqa: F401
from durable_conformance.testing import crash_everywhere
from durable_core.errors import Misconfigured


def reserve(cursor) -> int:
    return cursor.execute("UPDATE stock SET left = left - 1 RETURNING left").fetchall()[0][0]


async def reserve_on_postgres(cursor) -> int:
    await cursor.execute("UPDATE stock SET count = count - 1 RETURNING count")
    return (await cursor.fetchall())[0][0]


def reserving(effect):
    async def body(run) -> list[int]:
        first = await run.transact("first", effect, int)
        await run.awaiting("more", bool)
        return [first, await run.transact("second", effect, int)]

    return body


@pytest.fixture
def path(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        connection.executescript("CREATE TABLE stock AS SELECT 10 AS left")
    return tmp_path / "shop.db"


async def test_each_effect_commits_once_and_no_workflow_stays(path):
    async with durable_core.open(path, synchronous="NORMAL") as store:
        survived = await crash_everywhere(reserving(reserve), {"more": True}, store=store)
        assert await store.workflows() == []
    assert (survived.value, survived.crashes) == ([9, 8], 4)
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("SELECT left FROM stock").fetchall() == [(8,)]


async def test_the_calls_of_the_real_store_are_no_io_of_the_workflow(path):
    body, store = reserving(reserve), f"sqlite:///{path}"
    survived = await crash_everywhere(body, {"more": True}, store=store, fail_on_io=True)
    assert survived.value == [9, 8]


async def test_it_still_finds_a_fault_of_the_body(path):
    async def body(run) -> float:
        return await run.transact("first", reserve, int) + random.random()

    with pytest.raises(AssertionError, match="does not survive"):
        await crash_everywhere(body, store=f"sqlite:///{path}")


@pytest.mark.parametrize("effect", [reserve, reserve_on_postgres])
async def test_without_a_store_it_says_what_to_write(effect):
    with pytest.raises(Misconfigured, match="store=URL"):
        await crash_everywhere(reserving(effect), {"more": True})


@pytest.mark.slow
async def test_on_postgres(postgres_database):  # noqa: F811
    async def body(run) -> list[int]:
        await run.transact("table", create_stock, object)
        return await reserving(reserve_on_postgres)(run)

    async def create_stock(cursor) -> None:
        await cursor.execute("CREATE TABLE stock AS SELECT 10 AS count")

    survived = await crash_everywhere(body, {"more": True}, store=postgres_database)
    assert survived.value == [9, 8]
