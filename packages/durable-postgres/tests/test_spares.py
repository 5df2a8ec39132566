"""Which of the store's spare connections a frequent statement runs on."""

from contextlib import AsyncExitStack
from datetime import timedelta

import pytest

import durable_postgres
from durable_postgres import _sql

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("migrated")]

LONG = timedelta(hours=1)


@pytest.fixture
async def store(url):
    """It has three spare connections, one of which has run `begin`."""
    async with durable_postgres.open(url, connections=4) as store:
        await begin(store)
        async with AsyncExitStack() as stack:
            for _ in range(3):
                await stack.enter_async_context(store.checkpointer.connections.connection())
        yield store


async def begin(store):
    assert not await store.begin(timedelta(0), LONG)


def connections_of(store, text):
    return list(store.checkpointer.connections._direct[text].runs)


def let_others_come_back_after(store, connection):
    store.checkpointer.connections.pool._spares.sort(key=lambda spare: spare[0] is not connection)


async def test_a_statement_stays_on_the_connection_that_has_compiled_it(store):
    (first,) = connections_of(store, _sql.BEGIN_AS_TAKER)
    let_others_come_back_after(store, first)
    await begin(store)
    assert connections_of(store, _sql.BEGIN_AS_TAKER) == [first]


async def test_another_statement_leaves_that_connection_to_begin(store):
    connections = store.checkpointer.connections
    await connections.once(_sql.NOTIFY, ("channel", ""), own=True)
    await begin(store)
    await connections.once(_sql.NOTIFY, ("channel", ""), own=False)
    assert set(connections_of(store, _sql.NOTIFY)).isdisjoint(
        connections_of(store, _sql.BEGIN_AS_TAKER)
    )


async def test_a_preferred_connection_that_is_broken_is_replaced(store, operator):
    (first,) = connections_of(store, _sql.BEGIN_AS_TAKER)
    let_others_come_back_after(store, first)
    operator.execute("SELECT pg_terminate_backend(%s, 60000)", [first.info.backend_pid])
    await begin(store)
    assert first.closed
