"""The blocking client takes the URLs, keys and moments that an application has at hand."""

import sqlite3
from contextlib import closing
from datetime import UTC, datetime, timedelta
from uuid import UUID

import pytest
from asyncpg.pgproto.pgproto import UUID as DriverUUID
from markupsafe import Markup
from sqlalchemy import URL

from durable_core import Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingClient, BlockingRun
from durable_flow.fork import fork
from durable_flow.limit import Limit
from durable_flow.runtime import Worker


def render(name: str) -> str:
    return Markup("<b>{}</b>").format(name)


@workflow
def letter(run: BlockingRun, name: str) -> str:
    return run.step(Markup("<render>"), render, name)


@pytest.fixture
def client(tmp_path):
    with BlockingClient(URL.create("sqlite", database=str(tmp_path / "a shop.db"))) as opened:
        yield opened


def test_subclasses_are_keys_inputs_and_results(client):
    key = UUID(int=5)
    client.start(letter, DriverUUID(str(key)), Markup("Ada"))
    client.call(lambda store: Worker(store).settle(letter))
    source, new, step = map(Markup, (letter.id(key), "letter/<2>", "<render>"))
    client.call(lambda store: fork(store, source, new, before=step))
    client.call(lambda store: Worker(store).settle(letter))
    assert client.result(letter, key) == client.result(letter, "<2>") == Finished("<b>Ada</b>")


def test_a_joined_start_takes_a_moment(client, tmp_path):
    client.connect()
    moment = datetime.now(UTC) + timedelta(days=30)
    with closing(sqlite3.connect(tmp_path / "a shop.db")) as connection, connection:
        connection.execute("BEGIN")
        client.joined(connection).start(letter, 1, "Ada", delay=moment)
    assert abs(client.status(letter, 1).due - moment) < timedelta(hours=1)


def test_subclasses_name_workflows_limits_and_queues(client):
    @workflow(name=Markup("<post>"))
    def post(run: BlockingRun) -> list[str]:
        own = run.step("render", render, "Ada", limit=Limit(Markup("<pages>"), at_once=1))
        queue = Markup("default")
        child = run.child("one", letter, 1, "Bob", queue=queue)
        return [own, child, *run.children("more", letter, ["Cy"], queue=queue)]

    client.start(post, 1)
    client.call(lambda store: Worker(store).settle([post, letter]))
    assert client.result("<post>/1") == Finished(["<b>Ada</b>", "<b>Bob</b>", "<b>Cy</b>"])


def test_a_subclass_names_a_schedule(client):
    name = Markup("<letter>")
    client.schedule(name, "0 8 * * *")
    assert client.trigger(name).startswith("<letter>/")
    client.pause_schedule(name)
    assert [one.name for one in client.schedules()] == ["<letter>"]
