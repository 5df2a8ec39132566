"""SQLAlchemy, Django, the command line and the console on the Citus layout."""

import asyncio
import subprocess
import sys
from collections import Counter
from contextlib import asynccontextmanager

import pytest

from durable_core import Finished, Retry
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker, start, start_many

pytestmark = pytest.mark.slow


def orders_of(shop):
    import sqlalchemy

    return sqlalchemy.table("orders", sqlalchemy.column("id"), schema=shop.schema)


@asynccontextmanager
async def inserting_step(shop, driver):
    """Gives a transactional step of SQLAlchemy that inserts an order."""
    from sqlalchemy import create_engine
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
    from sqlalchemy.orm import sessionmaker

    from durable_flow.sqlalchemy import transactional

    def insert(session, row) -> None:
        session.execute(orders_of(shop).insert().values(id=row))

    async def insert_async(session, row) -> None:
        await session.execute(orders_of(shop).insert().values(id=row))

    url = shop.cluster.url.replace("postgresql://", f"postgresql+{driver}://")
    if driver == "asyncpg":
        engine = create_async_engine(url)
        yield transactional(async_sessionmaker(engine))(insert_async)
        await engine.dispose()
    else:
        engine = create_engine(url)
        yield transactional(sessionmaker(engine))(insert)
        engine.dispose()


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2", "asyncpg"])
async def test_a_step_of_sqlalchemy_is_one_local_commit(shop, driver):
    near = [f"order/{driver}-{number}" for number in range(6)]
    far = shop.elsewhere("order/far")
    async with inserting_step(shop, driver) as insert:

        async def order(run):
            await run.step("insert", insert, await run.input(str))

        counts = Counter()
        async with shop.open() as store:
            with shop.counting(counts, "near"):
                await start_many(store, {name: name for name in near})
                await Worker(store).settle({"order": order})
        async with shop.open(single_node=True) as store:
            await start(store, "order/far", far)
            await Worker(store, retry=Retry(attempts=1)).settle({"order": order})
            failed = await store.result("order/far")
    assert counts == {"near": 0}
    assert [shop.rows(name) for name in (*near, far)] == [1] * len(near) + [0]
    assert "'insert' of workflow 'order/far' wrote outside" in failed.reason


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_a_blocking_joined_start_is_one_local_commit(shop, driver):
    from sqlalchemy import create_engine

    engine = create_engine(shop.cluster.url.replace("postgresql://", f"postgresql+{driver}://"))
    names = [f"blocking/{driver}-{number}" for number in range(6)]
    counts = Counter()
    with BlockingClient(shop.cluster.url, schema=shop.schema) as client:
        with shop.counting(counts, "joined"):
            for name in names:
                with engine.begin() as connection:
                    connection.execute(orders_of(shop).insert().values(id=name))
                    client.joined(connection).start(name, 1)
        assert [listed.workflow for listed in client.workflows()] == names
    engine.dispose()
    assert counts == {"joined": 0}


def test_a_step_and_a_start_of_django_are_one_local_commit(shop):
    far = shop.elsewhere("django/far")
    arguments = [str(shop.cluster.coordinator.port), shop.schema, far]
    counts = Counter()
    with shop.counting(counts, "Django"):
        printed = subprocess.check_output(
            [sys.executable, "-m", "conformance.settings.citus.django_shop", *arguments], text=True
        )
    near_result, far_result = printed.splitlines()
    assert near_result == repr(Finished("django/near"))
    assert "wrote outside the workflow's node" in far_result
    assert [shop.rows("django/near"), shop.rows(far)] == [2, 0]
    assert counts == {"Django": 0}


@pytest.fixture
async def filled(shop):
    """The store, with workflows in every state."""
    from little_shop import fill

    async with shop.open() as store:
        await fill(store)
        yield store


COMMANDS = {
    "list": "refund/8841",
    "list --state failed": "invoice/3",
    "show invoice/3": "does not exist",
    "tree invoice/3": "invoice/3",
    "stats": "failed",
    "queues": "default",
    "limits": "",
    "schedules": "",
    "doctor": "Citus worker node",
    "start note/1 1": "note/1",
    "answer refund/8841 approved true": "answered",
    "revive invoice/3": "",
    "fork invoice/6 invoice/copy --before written": "",
    "cancel contract/lena --yes": "",
    "queue pause other": "",
    "queue resume other": "",
}


async def test_the_command_line_works(shop, filled):
    from click.testing import CliRunner

    from durable_console._cli import main

    store = ["--store", shop.cluster.url, "--option", f"schema={shop.schema}"]
    for command, expected in COMMANDS.items():
        ran = await asyncio.to_thread(CliRunner().invoke, main, [*command.split(), *store])
        assert expected in ran.output, (command, ran.output)
        assert ran.exit_code == 0 or command == "doctor", (command, ran.output)


PAGES = {
    "/overview": "failed",
    "/list?prefix=refund/": "refund/8841",
    "/list?state=sleeping": "subscription/ada",
    "/failed": "does not exist",
    "/workflow?id=invoice/3": "written",
    "/tree?id=invoice/3": "invoice/3",
    "/queues": "default",
    "/limits": "",
    "/schedules": "",
}


async def test_the_console_works(filled):
    from asking import ask, console

    for page, expected in PAGES.items():
        answer = await ask(console(filled), page)
        assert (answer.status, expected in answer.text) == (200, True), page
