"""What a transactional step leaves in the buffer of its pass's stream."""

import sqlite3
from contextlib import closing

import pytest
from transactional_rows import Writes, insert

import durable_core
from durable_core import Finished
from durable_flow.runtime import Worker, result, start, tell


@pytest.fixture
def path(tmp_path):
    file = f"{tmp_path}/app.db"
    with closing(sqlite3.connect(file)) as connection:
        connection.execute("CREATE TABLE rows (text)")
    return file


@pytest.fixture
async def store(path):
    async with durable_core.open(f"sqlite:///{path}", synchronous="NORMAL") as opened:
        yield opened


async def test_what_a_hook_publishes_is_stored_when_the_step_returns(store, path):
    """RUN-TELL-KEPT"""

    async def hook():
        tell("mailed")

    async def body(run):
        await run.step("row", Writes(path, insert, hook), "a")
        return len(run._pass.records.stream.entries)

    await start(store, "w")
    await Worker(store).settle(body)
    assert await result(store, "w") == Finished(0)
