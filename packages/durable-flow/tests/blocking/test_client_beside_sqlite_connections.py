"""A blocking client on SQLite, in a process that forks beside its own connections to the file."""

import asyncio
import os
import signal
import socket
import sqlite3
import subprocess
import sys
from contextlib import closing, contextmanager, suppress
from urllib.request import ProxyHandler, build_opener

import pytest

from durable_flow import BlockingClient
from durable_sqlite import SqliteDurable
from forked_children import FORKS, PATIENCE, connect, fork, forked, lockless, needs_hold, rows

pytestmark = FORKS


@needs_hold
async def test_an_open_store_keeps_the_log_while_a_client_closes_for_a_fork(tmp_path):
    path = tmp_path / "shop.db"
    client = BlockingClient(path)
    async with SqliteDurable.at(path):
        with lockless(path) as child:
            child.call("insert", "before")
            await asyncio.to_thread(client.start, "order/1", None)
            fork()
            child.call("insert", "after")
    assert rows(path) == ["before", "after"]


@needs_hold
def test_a_client_alone_does_not_keep_the_log_for_a_lockless_child(tmp_path):
    """A known limitation: it closes its store for each fork, until its next call."""
    path = tmp_path / "shop.db"
    with BlockingClient(path) as client:
        client.start("order/1", None)
        with closing(connect(path)) as own, forked(path) as child:
            client.start("order/2", None)
            own.close()
            child.call("insert", "before")
            fork()
            child.call("insert", "after")
            with pytest.raises(sqlite3.OperationalError, match="was forked while a connection"):
                child.call("arrive", "after")
        assert client.status("order/2") is not None
    assert rows(path) == ["before"]


SITE = """
import os
from sqlalchemy import create_engine, text
from durable_flow import BlockingClient

engine = create_engine("sqlite:///shop.db")
client = BlockingClient("sqlite:///shop.db")
client.start("order/0", None)
with engine.begin() as connection:
    connection.execute(text("CREATE TABLE uploads (name)"))
if os.environ["DISPOSES"] == "True":
    engine.dispose()
os.register_at_fork(after_in_child=lambda: engine.dispose(close=False))

def wsgi(environment, respond):
    number = int(environment["PATH_INFO"].removeprefix("/"))
    with engine.begin() as connection:
        connection.execute(text("INSERT INTO uploads VALUES (:number)"), {"number": number})
    client.start(f"order/{number}", None)
    respond("200 OK", [])
    return [b"%d" % os.getpid()]
"""
GUNICORN = "-m gunicorn --no-control-socket --preload -w 2 -t 100 --max-requests 3 shop:wsgi"


@contextmanager
def preloaded_site(folder, *, disposes):
    """Yields a function that requests a path, and returns the answer."""
    (folder / "shop.py").write_text(SITE)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"http://127.0.0.1:{listener.getsockname()[1]}"
        server = subprocess.Popen(
            [sys.executable, *GUNICORN.split(), "-b", f"fd://{listener.fileno()}"],
            cwd=folder,
            env={**os.environ, "DISPOSES": str(disposes)},
            pass_fds=[listener.fileno()],
            start_new_session=True,
        )

    def get(path):
        with build_opener(ProxyHandler({})).open(address + path, timeout=PATIENCE) as response:
            return response.read()

    try:
        yield get
    finally:
        with suppress(ProcessLookupError):
            os.killpg(server.pid, signal.SIGKILL)
        server.wait()


@pytest.mark.slow
@pytest.mark.parametrize("disposes", [True, False])
def test_a_preloaded_site_loses_nothing_while_gunicorn_replaces_its_workers(tmp_path, disposes):
    numbers = list(range(1, 13))
    with preloaded_site(tmp_path, disposes=disposes) as get:
        workers = {get(f"/{number}") for number in numbers}
    assert len(workers) >= 4
    assert rows(tmp_path / "shop.db") == numbers
    with BlockingClient(tmp_path / "shop.db") as client:
        assert [number for number in numbers if client.status(f"order/{number}")] == numbers
