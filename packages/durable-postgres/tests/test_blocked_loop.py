"""A blocked event loop is not taken for a silent server."""

import asyncio
import time

import psycopg
import pytest

from durable_postgres._driver import answers_of

PATIENCE = 0.3
SLEEP = "SELECT pg_sleep(%s)"


@pytest.fixture
async def connection(durable, url):
    async with await psycopg.AsyncConnection.connect(url, autocommit=True) as opened:
        yield opened


@pytest.fixture(params=["cursor", "libpq"])
def ask(request, durable, connection):
    """Runs a statement of so many seconds, while the loop is blocked past its time limit."""

    async def ask(seconds):
        asyncio.get_running_loop().call_soon(time.sleep, 2 * PATIENCE)
        if request.param == "cursor":
            async with durable.checkpointer.connections.answering(connection, PATIENCE, SLEEP):
                await connection.execute(SLEEP, [seconds])
            return
        answers = answers_of(connection, PATIENCE)
        # a reply that takes more than one read
        connection.pgconn.send_query(f"{SLEEP % seconds}, repeat('x', 20000000)".encode())
        await answers.result()
        answers.stop()

    return ask


@pytest.mark.slow
async def test_the_reply_is_read_and_the_connection_stays_open(ask, connection, monkeypatch):
    monkeypatch.setattr("durable_postgres._libpq._GRACE", 60.0)  # for a busy machine
    await ask(0.1)
    assert await (await connection.execute("SELECT 1")).fetchone() == (1,)


@pytest.mark.slow
async def test_twin_a_server_that_stays_silent_is_given_up(ask):
    with pytest.raises(psycopg.OperationalError):
        await ask(60)
