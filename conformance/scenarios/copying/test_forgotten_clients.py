"""The statements of `docs/how-to/growing.md` make the source refuse a forgotten client."""

import re
import sqlite3
from contextlib import closing

import psycopg
import pytest

import durable_core
import durable_flow.runtime
from conformance.compatibility import dumps
from conformance.scenarios.copying.support import copy, fill, from_each_store
from durable_conformance import servers
from durable_flow.blocking import BlockingClient
from examples.tests.pages import GUIDE

pytestmark = pytest.mark.slow

from_sql = pytest.mark.parametrize("old", ["sqlite", "postgres"], indirect=True)


@pytest.fixture
def kind(request):
    return request.node.callspec.params["old"]


def advice_for(kind):
    """Returns the guide's paragraph on a store, and the block after it."""
    text = (GUIDE / "growing.md").read_text("utf-8")
    section = text.partition("# Lock out forgotten clients")[2]
    return re.search(rf"(?ims)^([^\n]*{kind}[^\n]*)\n\n```\w+\n(.*?)```", section).groups()


def lock_out(kind, url):
    _, statements = advice_for(kind)
    if kind != "redis":
        dumps.restore(kind, url, statements)
        return
    with servers.Resp(url) as server:
        for line in statements.splitlines():
            server.call(*line.split())


def refused():
    return pytest.raises(Exception, match=r"(?i)store_has_moved|authenticat")


def invoice(order: int) -> None: ...


@from_each_store
async def test_a_connected_client_and_a_restarted_one_get_errors(old, new, kind):
    await fill(old)
    async with durable_core.open(old) as connected:
        await durable_flow.runtime.start(connected, "order/2")
        heading = re.search('see "(.*)" in the manual', await copy(old, new))[1]
        assert f"# {heading}\n" in (GUIDE / "growing.md").read_text("utf-8")
        lock_out(kind, old)
        with refused():
            await durable_flow.runtime.start(connected, "order/3")
        with refused():
            await durable_flow.runtime.signal(connected, "order/1", "paid", True)
        with refused():
            await durable_flow.runtime.send(connected, "order/1", "hello")
        with refused():
            await durable_flow.runtime.cancel(connected, "order/1")
    with refused():
        async with durable_core.open(old) as restarted:
            await durable_flow.runtime.start(restarted, "order/3")


@from_each_store
def test_no_job_is_accepted(old, kind):
    with BlockingClient(old) as connected:
        job = connected.job(name="invoice")(invoice)
        job.delay(1)
        lock_out(kind, old)
        with refused():
            job.delay(2)
    with refused(), BlockingClient(old) as restarted:
        restarted.job(name="invoice")(invoice).delay(3)


@from_sql
def test_the_applications_own_connection_is_refused_until_the_undo(old, kind):
    connect = sqlite3.connect if kind == "sqlite" else psycopg.connect
    with BlockingClient(old) as client, closing(connect(old.removeprefix("sqlite:///"))) as own:
        client.start("order/1")
        lock_out(kind, old)
        own.execute("BEGIN IMMEDIATE" if kind == "sqlite" else "SELECT 1")
        with refused():
            client.joined(own).start("order/2")
        own.rollback()

        paragraph, _ = advice_for(kind)
        dumps.restore(kind, old, re.search("`([^`]*DROP[^`]*)`", paragraph)[1])
        client.start("order/3")
        assert [one.workflow for one in client.workflows()] == ["order/1", "order/3"]


@from_sql
async def test_only_a_finished_workflow_can_be_deleted(old, kind):
    async def order(run):
        pass

    async with durable_core.open(old) as connected:
        await durable_flow.runtime.start(connected, "order/1")
        await durable_flow.runtime.Worker(connected).settle({"order": order})
        await durable_flow.runtime.start(connected, "order/2")
        lock_out(kind, old)
        await durable_flow.runtime.delete(connected, "order/1")
        with refused():
            await durable_flow.runtime.delete(connected, "order/2")
        assert [one.workflow for one in await connected.workflows()] == ["order/2"]
