"""On Redis, 0.12 has replaced a large record, and has left the field with its former time."""

import asyncio
import sys

import pytest

import durable_core
from conformance.compatibility import dumps, large_records
from conformance.compatibility.large_records import HOUR, LARGE
from conformance.compatibility.releases import RELEASES, ROOT
from durable_conformance import servers
from durable_core.errors import Fenced

RELEASE = RELEASES["829cb439"]

pytestmark = pytest.mark.slow


async def run_module(*arguments, environment):
    command = [sys.executable, "-m", *arguments]
    process = await asyncio.create_subprocess_exec(*command, cwd=ROOT, env=environment)
    assert await process.wait() == 0


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setenv("DURABLE_ACCEPT", "volatile-redis")
    with servers.redis(appendonly=False) as started:
        yield started


@pytest.fixture
async def store(server):
    """A store in which this release has written a large record."""
    async with durable_core.open(server.url) as opened:
        await opened.arrive("report", "input", 1)
        holder = await opened.checkpointer.claim("report", HOUR, HOUR)
        await opened.checkpointer.record(holder, "pages", LARGE)
        await opened.checkpointer.release(holder)
        yield opened


@pytest.fixture
async def holder(server, store, checkout):
    """A pass that has loaded the record of 0.12, beside the field of the earlier one."""
    server.call("SAVE")
    environment = checkout(RELEASE).environment()
    await run_module(large_records.__name__, server.url, environment=environment)
    granted = await store.checkpointer.claim("report", HOUR, HOUR)
    assert (await store.checkpointer.load("report"))["pages"] == LARGE.upper()
    return granted


async def test_a_field_that_is_out_of_date_fences_nobody(store, holder):
    await store.deliver("report", "a later record")

    assert (await store.checkpointer.record(holder, "mail", 1)).value == 1


async def test_the_field_does_not_hide_the_loss_of_the_later_record(server, store, holder):
    claim = server.call("DUMP", "{durable}:c:report")
    await asyncio.to_thread(server.kill)
    await asyncio.to_thread(server.start)
    server.call("RESTORE", "{durable}:c:report", 0, claim, "REPLACE")  # or the token would tell

    with pytest.raises(Fenced):
        await store.checkpointer.record(holder, "mail", 1)


async def test_a_large_record_is_copied(server, store):
    with dumps.empty("postgres") as url:
        await run_module("durable_console", "copy", server.url, url, environment=None)
        async with durable_core.open(url) as copied:
            assert await copied.checkpointer.load("report") == {"input": 1, "pages": LARGE}
