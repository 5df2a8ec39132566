"""The examples move from SQLite to Postgres, as `docs/how-to/growing.md` says."""

import asyncio
import os
import sqlite3
import subprocess
import sys
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import timedelta

import psycopg
import pytest

import durable_core
import durable_flow.runtime
from examples.payments.approver import decide
from examples.payments.bank import Bank
from examples.payments.batch import Batch, closed, ended, opened
from examples.payments.books import faults
from examples.payments.fleet import fleet, line_of, program
from examples.payments.orders import planned
from examples.payments.shop import payment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def python(*arguments, env=None):
    return subprocess.check_output([sys.executable, "-m", *arguments], env=env, text=True)


def copy_books(file, url):
    with closing(sqlite3.connect(file)) as old, psycopg.connect(url) as new:
        new.execute("CREATE TABLE shelf (batch text, sku text, place text, quantity bigint)")
        new.execute("CREATE TABLE move (id bigserial, batch text, reference text, what text)")
        for row in old.execute("SELECT * FROM shelf"):
            new.execute("INSERT INTO shelf VALUES (%s, %s, %s, %s)", row)
        for row in old.execute("SELECT * FROM move ORDER BY rowid"):
            new.execute("INSERT INTO move VALUES (DEFAULT, %s, %s, %s)", row)


async def submit(store, plans):
    for plan in plans:
        await payment.start(store, plan.order.id, plan.order)


async def until_ended(store, plans):
    orders = [plan.order.id for plan in plans]
    for order in orders:
        await payment.result(store, order, wait=timedelta(minutes=2))
    return await ended(store, orders)


async def test_the_demo_stops_halfway_on_sqlite_and_its_books_balance_on_postgres(
    tmp_path, postgres_database
):
    file, new = tmp_path / "shop.db", postgres_database
    old = f"sqlite:///{file}"
    with (tmp_path / "shop.log").open("ab") as log:
        batch = Batch(old, tmp_path / "gateway.db", 24, 7, log)
        plans = planned(batch.name, batch.orders, batch.seed)
        orders = [plan.order.id for plan in plans]
        async with program("examples.payments.gateway", str(batch.ledger), "7", log=log) as gateway:
            port = await line_of(gateway)
            async with durable_core.open(old) as store:
                async with fleet(1, "--store", old, "--gateway", port, log=log):
                    await opened(store, Bank(int(port)), batch.name, plans)
                    await submit(store, plans)
                    await asyncio.gather(*(decide(store, replace(one, after=0)) for one in plans))
                    while len(await ended(store, orders)) < len(orders) // 3:  # noqa: ASYNC110
                        await asyncio.sleep(0.02)
                    await store.pause_queue("default")  # however long the worker takes to stop
                await store.resume_queue("default")
                unfinished = set(orders).difference(await ended(store, orders))
                histories = [await store.checkpointer.load(payment.id(one)) for one in unfinished]
                assert any(len(history) > 2 for history in histories)

            python("durable_console", "copy", old, new)
            copy_books(file, new)

            async with (
                durable_core.open(new) as store,
                fleet(1, "--store", new, "--gateway", port, log=log),
            ):
                outcomes = await until_ended(store, plans)
                books = await closed(store, batch, plans, outcomes)
    assert len(outcomes) == len(plans)
    assert not any(faults(books).values()), faults(books)


def django_at(url):
    settings = "examples.django_shop.settings"
    return {**os.environ, "DJANGO_SETTINGS_MODULE": settings, "DATABASE_URL": url}


@contextmanager
def django_worker(url):
    command = [sys.executable, "-m", "django", "durable_worker"]
    with subprocess.Popen(command, env=django_at(url)) as worker:
        try:
            yield
        finally:
            worker.terminate()


async def until(store, state):
    while (await durable_flow.runtime.status(store, "subscription/1")).state != state:  # noqa: ASYNC110
        await asyncio.sleep(0.05)


async def test_a_django_project_changes_its_database(tmp_path, postgres_database):
    file, data, new = tmp_path / "db.sqlite3", tmp_path / "data.json", postgres_database
    old = f"sqlite:///{file}"
    python("django", "migrate", env=django_at(old))
    with closing(sqlite3.connect(file)) as tables, tables:
        tables.execute("INSERT INTO django_shop_account VALUES (1, 'ada@example.com', 1)")
    async with durable_core.open(old) as store:
        await durable_flow.runtime.start(store, "subscription/1", 1)
        with django_worker(old):
            await until(store, "waiting")

    options = "--natural-foreign", "-e", "contenttypes", "-e", "auth.permission"
    python("django", "dumpdata", *options, "-o", data, env=django_at(old))
    python("django", "migrate", env=django_at(new))
    python("django", "loaddata", data, env=django_at(new))
    python("durable_console", "copy", file, new)

    async with durable_core.open(new) as store:
        await durable_flow.runtime.signal(store, "subscription/1", "paid 1", True)
        with django_worker(new):
            await until(store, "sleeping")
    with psycopg.connect(new) as tables:
        invoices = tables.execute("SELECT id, is_paid FROM django_shop_invoice").fetchall()
    assert invoices == [(1, True)]
