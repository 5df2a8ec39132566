"""`adelay` with a blocking connection, which it uses in a thread."""

import asyncio
import sqlite3
import threading
from contextlib import closing

import aiosqlite
import pytest

from durable_flow import BlockingClient


def mail(order: int) -> None:
    pass


@pytest.fixture(autouse=True)
def not_warned_yet(monkeypatch):
    monkeypatch.setattr("durable_flow.jobs._blocking_connections._warned", set())


@pytest.fixture
def path(tmp_path):
    return tmp_path / "shop.db"


@pytest.fixture
def client(path):
    with BlockingClient(path) as client:
        client.connect()
        yield client


@pytest.fixture
def connection(path):
    with closing(sqlite3.connect(path, check_same_thread=False)) as connection:
        connection.execute("BEGIN")
        yield connection


async def test_it_enqueues_and_warns_once(client, connection, caplog):
    job = client.job(name="mail")(mail).options(connection=connection)
    handles = [await job.adelay(order) for order in (1, 2)]
    connection.commit()
    for handle in handles:
        assert (await asyncio.to_thread(client.status, handle.id)).state == "due"
    (warning,) = caplog.messages
    assert "job mail: adelay() uses your blocking sqlite3.Connection" in warning


async def test_the_advised_forms_get_no_warning(client, connection, path, caplog):
    job = client.job(name="mail")(mail)
    await job.adelay(1)
    async with aiosqlite.connect(path) as async_connection:
        await async_connection.execute("BEGIN")
        await job.options(connection=async_connection).adelay(2)
    await asyncio.to_thread(job.options(connection=connection).delay, 3)
    assert caplog.messages == []


def test_a_call_that_is_cancelled_while_the_store_opens_writes_nothing(path, connection):
    is_opening, may_open = threading.Event(), threading.Event()

    def url():
        is_opening.set()
        may_open.wait(60)
        return path

    async def cancel(job):
        call = asyncio.create_task(job.adelay(1))
        await asyncio.to_thread(is_opening.wait, 60)
        call.cancel()
        await asyncio.wait([call])
        may_open.set()

    with closing(BlockingClient(url)) as client:
        job = client.job(name="mail")(mail).options(connection=connection)
        asyncio.run(cancel(job))  # which waits for the thread
    assert connection.total_changes == 0
