"""Arrivals and repeated starts use up no attempts, on every store.

Clauses: [RUN-WORK-ARRIVAL] [RUN-START-REPEAT]
"""

import asyncio
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest

import durable_flow
from durable_core import Retry
from durable_flow import BlockingClient
from durable_flow.runtime import Worker, joined, send, start, status

W = "report/1"
HOUR = timedelta(hours=1)
HOURLY = Retry(first=HOUR, most=HOUR, attempts=4)
PRIORITIES = [timedelta(0), 2 * HOUR]


async def fetch() -> None:
    raise ConnectionError("down")


async def next_attempt(store):
    """Runs what is due, and returns the number of the attempt that follows."""
    await Worker(store, retry=HOURLY).settle({"report": lambda run: run.step("fetch", fetch)})
    listed = await status(store, W)
    assert listed.state == "retrying"
    return listed.attempt


async def test_only_the_first_message_uses_up_an_attempt(durable):
    await start(durable, W)
    assert await next_attempt(durable) == 2
    for number in range(4):
        await send(durable, W, number)
        assert await next_attempt(durable) == 3


@pytest.mark.parametrize("ahead", PRIORITIES)
async def test_a_repeated_start_uses_up_none(durable, ahead):
    for _ in range(3):
        await start(durable, W, ahead=ahead)
        assert await next_attempt(durable) == 2


@pytest.mark.parametrize("ahead", PRIORITIES)
async def test_a_repeated_start_in_a_transaction_uses_up_none(tmp_path, ahead):
    path = tmp_path / "shop.db"
    async with durable_flow.open(f"sqlite:///{path}") as store:
        for _ in range(3):
            with closing(sqlite3.connect(path)) as connection, connection:
                connection.execute("BEGIN IMMEDIATE")
                await start(joined(store, connection), W, ahead=ahead)
            assert await next_attempt(store) == 2


def test_a_repeated_blocking_start_uses_up_none(tmp_path):
    url = f"sqlite:///{tmp_path / 'shop.db'}"

    async def work():
        async with durable_flow.open(url) as store:
            return await next_attempt(store)

    with BlockingClient(url) as client:
        for _ in range(3):
            client.start(W)
            assert asyncio.run(work()) == 2
