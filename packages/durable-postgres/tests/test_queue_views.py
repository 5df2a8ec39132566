"""The views of a store share its connections and its statements."""

import asyncio
from datetime import timedelta

import psycopg
import pytest

from durable_postgres import _sql
from durable_postgres._connection import Connections

NOW = timedelta(0)
HOUR = timedelta(hours=1)
QUEUES = ["z", 'é, "x"', "a", "empty"]


@pytest.fixture
def statements(monkeypatch):
    sent = []
    once = Connections.once

    async def noting(self, text, params, **options):
        sent.append(text)
        return await once(self, text, params, **options)

    monkeypatch.setattr(Connections, "once", noting)
    return sent


async def begin_in_all(durable):
    calls = [
        asyncio.create_task(durable.in_queue(queue).begin(NOW, HOUR, limit=2)) for queue in QUEUES
    ]
    await asyncio.wait(calls)
    return calls


async def test_concurrent_searches_are_one_statement(durable, statements):
    expected = [["z/1", "z/2"], ["x/1"], ["a/1"], []]
    for queue, workflows in zip(QUEUES, expected, strict=True):
        for workflow in workflows:
            await durable.in_queue(queue).arrive(workflow, "input", workflow)
    calls = await begin_in_all(durable)
    assert [[turn.records["input"] for turn in call.result()] for call in calls] == expected
    assert statements.count(_sql.BEGIN_IN_QUEUES) == 1
    assert _sql.BEGIN_AS_TAKER not in statements


async def test_each_search_gets_the_error_of_its_statement(durable, operator):
    operator.execute("ALTER TABLE workflow_paused RENAME COLUMN queue TO hidden")
    assert all(isinstance(call.exception(), psycopg.Error) for call in await begin_in_all(durable))
    operator.execute("ALTER TABLE workflow_paused RENAME COLUMN hidden TO queue")
    assert [call.result() for call in await begin_in_all(durable)] == [[]] * len(QUEUES)


async def test_a_joined_start_stays_in_the_queue_of_its_view(durable, url):
    view = durable.in_queue("mail")
    async with await psycopg.AsyncConnection.connect(url) as connection, connection.transaction():
        await view.joined(connection).arrive("a", "input", 1)
        await (await view.guest()).joined(connection).arrive("b", "input", 1)
        await durable.joined(connection).arrive("c", "input", 1)
    assert [turn.holder.workflow for turn in await view.begin(NOW, HOUR, limit=3)] == ["a", "b"]
