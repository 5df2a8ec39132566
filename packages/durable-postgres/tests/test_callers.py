"""A client's call is neither retried nor sent late once its caller has left.

Closing a store waits for its calls, so what they have not written by then is never written.
"""

import asyncio
import gc
from contextlib import asynccontextmanager
from datetime import timedelta
from itertools import cycle

import pytest
from psycopg import AsyncConnection
from psycopg.errors import LockNotAvailable

import durable_postgres
from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_conformance.servers.fixtures import or_say_so
from durable_core import Finished
from durable_core.contract import Start
from durable_postgres._connection import Connections

HOUR = timedelta(hours=1)
CALLS = {
    "delete": lambda store: store.delete("w"),
    "cancel": lambda store: store.arrive("w", "cancel:", "", asked=True),
    "send": lambda store: store.deliver("w", "late"),
    "send(start=)": lambda store: store.deliver_or_start(Start("w"), "late"),
    "supply": lambda store: store.checkpointer.supply("w", "late", 1),
    "discard": lambda store: store.checkpointer.discard("w"),
}
each_call = pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)


@pytest.fixture(scope="module")
def citus():
    with or_say_so(servers.citus()) as cluster:
        yield cluster.coordinator.url


@pytest.fixture(params=["plain", pytest.param("citus", marks=pytest.mark.slow)])
def layout(request):
    return request.param


@pytest.fixture
def address(request, layout, migrated):
    return request.getfixturevalue("citus" if layout == "citus" else "url")


@pytest.fixture
async def second(address, layout):
    """Another client, which has started the workflow."""
    async with durable_postgres.open(address, layout=layout) as store:
        await store.delete("w")
        await store.start_many([Start("w", 1)])
        yield store


@pytest.fixture
def refusals(monkeypatch):
    """Gets an item whenever an attempt has met a lock."""
    translate, refusals = Connections._translate_error, asyncio.Queue()

    async def noting(connections, connection, error, *details):
        if isinstance(error, LockNotAvailable):
            refusals.put_nowait(None)
            await asyncio.sleep(0)  # so that the test acts before the next attempt
        return await translate(connections, connection, error, *details)

    monkeypatch.setattr(Connections, "_translate_error", noting)
    return refusals


async def disconnect(proxy):
    proxy.refuse()
    proxy.cut()
    while proxy.connections:  # noqa: ASYNC110 (it has no event)
        await asyncio.sleep(0.01)


@asynccontextmanager
async def locked(second, address):
    async with await AsyncConnection.connect(address) as application:
        await asyncio.create_task(second.joined(application).delete("w"))  # as another request
        yield
        await application.rollback()


@pytest.mark.slow
@pytest.mark.parametrize(("call", "attempts"), list(zip(CALLS.values(), cycle([1, 2]))), ids=CALLS)
async def test_a_cancelled_call_is_not_retried(second, address, refusals, call, attempts, caplog):
    async with durable_postgres.open(address) as store, locked(second, address):
        task = asyncio.create_task(call(store))
        for _ in range(attempts):
            await refusals.get()
        task.cancel()
    assert await second.checkpointer.load("w") == {"input": 1}
    gc.collect()
    assert caplog.messages == []


async def test_closing_waits_for_a_call_between_two_attempts(second, address, refusals):
    async with durable_postgres.open(address) as store, locked(second, address):
        task = asyncio.create_task(store.deliver_or_start(Start("w"), "message"))
        for _ in range(4):
            await refusals.get()
    assert (await task).value == "message"


async def test_a_fenced_write_is_retried_without_its_caller(second, address, refusals):
    (turn,) = await second.begin(HOUR, HOUR)
    async with durable_postgres.open(address) as store, locked(second, address):
        task = asyncio.create_task(store.finish(turn, "done"))
        for _ in range(2):
            await refusals.get()
        task.cancel()
    assert await second.result("w") == Finished("done")


@each_call
@pytest.mark.slow
async def test_a_cancelled_call_is_not_sent_after_an_outage(second, address, call):
    with Proxy(address) as proxy:
        async with durable_postgres.open(proxy.url) as store:
            await disconnect(proxy)
            task = asyncio.create_task(call(store))
            neighbour = asyncio.create_task(store.arrive("w", "wanted", 2))
            await asyncio.wait([task], timeout=0.7)
            assert task.cancel()
            proxy.accept()
            assert (await neighbour).value == 2
    assert await second.checkpointer.load("w") == {"input": 1, "wanted": 2}


@pytest.mark.slow
async def test_a_wakeup_is_sent_after_an_outage_without_its_caller(second, address):
    """On a split store, it belongs to a value that is stored already."""
    await second.scheduler.cancel("w")
    with Proxy(address) as proxy:
        async with durable_postgres.open(proxy.url) as store:
            await disconnect(proxy)
            task = asyncio.create_task(store.scheduler.make_due("w"))
            await asyncio.wait([task], timeout=0.7)
            assert task.cancel()
            proxy.accept()
    assert [one.state for one in await second.workflows()] == ["due"]
