"""The row of an ORM's step is there exactly once, wherever its worker fails."""

import multiprocessing
import os
import signal
import subprocess
from contextlib import ExitStack

import pytest
import sqlalchemy as sa

import orm_worker
from durable_conformance.proxy import Proxy
from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_core.backend.urls import normalize
from durable_flow.blocking import BlockingClient

pytestmark = pytest.mark.slow


processes = multiprocessing.get_context("forkserver")
processes.set_forkserver_preload(
    ["django.db.models", "sqlalchemy.ext.asyncio", "durable_postgres", "durable_flow.sqlalchemy"]
)


class Application:
    """A database with the table and the workflow, and its workers."""

    def __init__(self, orm, url, stack):
        self.orm, self.url, self.stack = orm, url, stack
        blocking_url = normalize(url).replace("postgresql://", "postgresql+psycopg://")
        self.engine = sa.create_engine(blocking_url, poolclass=sa.NullPool)
        orm_worker.Base.metadata.create_all(self.engine)
        self.client = stack.enter_context(BlockingClient(url))
        self.client.start("w")

    def worker(self, point=None, number=signal.SIGKILL, *, through=None):
        arguments = self.orm, through or self.url, self.url, point, number
        process = processes.Process(target=orm_worker.work, args=arguments)
        process.start()
        self.stack.callback(process.kill)
        return process

    def rows(self):
        with self.engine.connect() as connection:
            return connection.scalars(sa.select(orm_worker.Row.id)).all()

    def check_exactly_once(self):
        (row,) = self.rows()
        assert self.client.result("w") == Finished(row)


@pytest.fixture
def application(request, url_for):
    orm, driver = request.param.split()
    with ExitStack() as stack:
        yield Application(orm, url_for(driver), stack)


def exit_code(process):
    process.join(90)
    return process.exitcode


@pytest.mark.parametrize(
    ("application", "point"),
    [
        ("django psycopg", "written"),
        ("django pysqlite", "recorded"),
        ("django psycopg", "committed"),
        ("sqlalchemy psycopg", "recorded"),
        ("sqlalchemy pysqlite", "committed"),
        ("sqlalchemy aiosqlite", "written"),
        ("sqlalchemy psycopg_async", "committed"),
    ],
    indirect=["application"],
)
def test_after_kill_9(application, point):
    assert exit_code(application.worker(point)) == -signal.SIGKILL
    assert len(application.rows()) == (point == "committed")
    assert exit_code(application.worker()) == 0
    application.check_exactly_once()


@pytest.mark.parametrize("application", ["none pysqlite"], indirect=True)
def test_an_ordinary_step_writes_twice_there(application):
    assert exit_code(application.worker("committed")) == -signal.SIGKILL
    assert exit_code(application.worker()) == 0
    assert len(application.rows()) == 2


@pytest.mark.parametrize(
    "application", ["django psycopg", "sqlalchemy psycopg2", "sqlalchemy asyncpg"], indirect=True
)
def test_after_a_lost_reply_to_the_commit(application):
    scheme = application.url.partition("://")[0]
    with Proxy(normalize(application.url)) as proxy:
        fault = proxy.lose_reply(b"COMMIT;" if "asyncpg" in scheme else b"COMMIT\0")
        through = proxy.url.replace("postgresql", scheme, 1)
        assert exit_code(application.worker(through=through)) == 0
        assert fault.struck
    application.check_exactly_once()


@pytest.mark.parametrize(
    ("application", "point"),
    [
        ("sqlalchemy asyncpg", "written"),
        ("django psycopg", "recorded"),  # the server ends the session that has the workflow's lock
        ("sqlalchemy pysqlite", "committed"),  # before that it has the only write lock
    ],
    indirect=["application"],
)
def test_after_a_stop_past_the_lease(application, point):
    stopped = application.worker(point, signal.SIGSTOP)
    wait_until(lambda: is_stopped(stopped.pid), "the worker stops", 60)
    assert exit_code(application.worker()) == 0
    os.kill(stopped.pid, signal.SIGCONT)
    assert exit_code(stopped) == 0
    application.check_exactly_once()


def is_stopped(pid):
    state = subprocess.run(["ps", "-o", "state=", "-p", str(pid)], capture_output=True, check=True)
    return state.stdout.strip().startswith(b"T")
