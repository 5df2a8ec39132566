"""A blocking client in the application's transaction."""

import sqlite3
import subprocess
import sys
import threading
from contextlib import closing
from datetime import timedelta

import pytest

from durable_core.errors import Misconfigured
from durable_flow.blocking import BlockingClient
from durable_flow.sqlalchemy._tables import is_store_table


@pytest.fixture
def path(tmp_path):
    return tmp_path / "app.db"


@pytest.fixture
def client(path):
    with BlockingClient(path, synchronous="NORMAL") as opened:
        opened.connect()
        yield opened


@pytest.fixture
def connection(path):
    with closing(sqlite3.connect(path, isolation_level=None, timeout=60)) as opened:
        yield opened


def ids(client):
    return [listed.workflow for listed in client.workflows()]


def test_a_rollback_leaves_no_workflow(client, connection):
    for number, end in ((1, connection.rollback), (2, connection.commit)):
        connection.execute("BEGIN")
        client.joined(connection).start(f"w/{number}", number)
        end()
    assert ids(client) == ["w/2"]


def test_after_a_plain_begin_it_waits_for_the_write_lock(client, connection, path):
    """A read before the lock would make SQLite refuse at once."""
    other = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
    other.execute("BEGIN IMMEDIATE")
    other.execute("CREATE TABLE account (id)")
    release = threading.Timer(0.05, other.commit)
    connection.set_trace_callback(
        lambda sql: sql.startswith("UPDATE") and release.ident is None and release.start()
    )
    connection.execute("BEGIN")
    client.joined(connection).start("w")
    connection.commit()
    release.join()
    other.close()
    assert ids(client) == ["w"]


def test_a_first_use_under_the_write_lock_says_to_connect_earlier(connection, path):
    connection.execute("BEGIN IMMEDIATE")
    client = BlockingClient(path, busy_timeout=timedelta(milliseconds=1))
    with pytest.raises(sqlite3.OperationalError, match=r"call client\.connect\(\)"):
        client.joined(connection)


async def test_it_is_refused_in_an_event_loop(connection, path):
    with pytest.raises(Misconfigured, match="running event loop"):
        BlockingClient(path).joined(connection)


def test_the_filter_for_alembic_knows_every_table(client, connection):
    names = connection.execute(
        "SELECT name FROM sqlite_schema WHERE type IN ('table', 'view') AND name NOT LIKE 'sqlite%'"
    )
    assert {is_store_table(name) for (name,) in names} == {True}
    assert is_store_table("workflow_checkpoint_15")
    assert all(map(is_store_table, ["workflow_layout", "workflow_anchor"]))  # on Citus
    assert not any(map(is_store_table, ["workflow", "workflow_step", "workflow_claim_archive"]))


BOTH_ORMS = """
import asyncio, sys, django, sqlalchemy.orm
from django.conf import settings
from django.core.management import call_command
from django.db import connection, transaction
import durable_core
import durable_flow.runtime
from durable_flow import workflow
from durable_flow.django import atomic, client, store_url
from durable_flow.sqlalchemy import transactional

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": sys.argv[1]}
settings.configure(DATABASES={"default": database}, INSTALLED_APPS=["durable_flow.django"])
django.setup()
call_command("migrate", verbosity=0)

@atomic
def create() -> None:
    connection.cursor().execute("CREATE TABLE row AS SELECT 42 AS value")

@transactional(sqlalchemy.orm.sessionmaker(sqlalchemy.create_engine(store_url())))
def read(session) -> int:
    return session.scalar(sqlalchemy.text("SELECT value FROM row"))

@workflow
def both(run) -> int:
    run.step("create", create)
    return run.step("read", read)

with transaction.atomic():
    client.start(both, 1)
client.call(lambda store: durable_flow.runtime.Worker(store).settle([both]))
print(client.result(both, 1))
"""


@pytest.mark.slow
def test_steps_of_django_and_sqlalchemy(path):
    """In a process of its own, so that no other test pays for their imports."""
    ended = subprocess.run([sys.executable, "-c", BOTH_ORMS, path], capture_output=True, text=True)
    assert ended.stdout == "Finished(value=42)\n", ended.stderr
