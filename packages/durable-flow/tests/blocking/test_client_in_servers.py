"""`BlockingClient` after a fork without hooks, and under gevent. See also `test_web_servers`."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

import pytest

from durable_core import DurableError
from durable_flow._bridge import store_thread
from durable_flow.blocking import BlockingClient

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="needs os.fork and /proc"),
    pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning"),
]


@pytest.fixture(params=["sqlite", "postgres"])
def url(request, tmp_path):
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path / 'shop.db'}"
    return request.getfixturevalue("postgres_database")


def in_child_without_hooks(check):
    """Returns whether a function returns true after a fork that the clients' hooks have missed.

    A real fork in C would hang by chance, whenever another thread of pytest waits for the GIL.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store_thread, "_instances", ())
        patch.setattr(store_thread, "_process", os.getpid())
        child = os.fork()
    if not child:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(60)
        with suppress(BaseException):
            os._exit(0 if check() else 1)
        os._exit(2)
    return os.waitpid(child, 0)[1] == 0


def run_program(program, url):
    command = [sys.executable, "-c", program, url]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert ended.returncode == 0, ended.stderr
    return ended.stderr


def test_an_inherited_sqlite_file_is_refused_to_every_client(tmp_path):
    """RUN-CLIENT-SERVER: at once, and with what to change. Other files open."""

    def check():
        for one in (client, BlockingClient(f"sqlite:///{tmp_path}/./shop.db")):
            with pytest.raises(DurableError, match=r"call client.close\(\) before the fork"):
                one.counts()
        return BlockingClient(tmp_path / "other.db").start("order/1", 1).first

    with BlockingClient(tmp_path / "shop.db") as client:
        client.connect()
        assert in_child_without_hooks(check)


def test_a_closed_client_works_after_a_fork_without_hooks(tmp_path):
    with BlockingClient(tmp_path / "shop.db") as client:
        client.connect()
    assert in_child_without_hooks(lambda: client.start("order/1", 1).first)


@pytest.mark.slow
def test_postgres_is_opened_again_after_a_fork_without_hooks(postgres_database):
    with BlockingClient(postgres_database) as client:
        client.connect()
        assert in_child_without_hooks(lambda: client.start("order/1", 1).first)
        assert client.status("order/1") is not None


UNDER_GEVENT = """
import gevent, gevent.monkey, gevent.pool
gevent.monkey.patch_all()

import asyncio, os, subprocess, sys
from datetime import timedelta
from durable_flow.blocking import BlockingClient

client = BlockingClient(sys.argv[1])

def start(number):
    if number % 100 == 50:
        subprocess.run(["true"], check=True)  # gevent forks for it
    assert client.start(f"order/{number}", number).first
    assert client.status(f"order/{number}") is not None
    assert asyncio._get_running_loop() is None

waiting = gevent.spawn(client.result, "order/0", wait=timedelta(minutes=5))
gevent.pool.Pool(50).map(start, range(300))
assert not waiting.ready()
waiting.kill()
with gevent.Timeout(0.01, False):
    client.result("order/0", wait=timedelta(minutes=5))
assert sum(client.counts().values()) == 300

def open_files():
    client.connect()
    client.close()
    return len(os.listdir("/proc/self/fd"))

before = open_files()
assert [open_files() for _ in range(5)][-1] <= before
client.connect()
"""


@pytest.mark.slow
def test_greenlets_share_a_client(url):
    """Waits yield, and closing leaves no file open."""
    assert run_program(UNDER_GEVENT, url) == ""


PATCHED_LATE = """
import sys
from durable_flow.blocking import BlockingClient

client = BlockingClient(sys.argv[1])
client.connect()

import gevent.monkey
gevent.monkey.patch_all()
assert client.start("order/1", 1).first
"""


@pytest.mark.slow
def test_a_client_that_was_open_before_the_patch_works(tmp_path):
    run_program(PATCHED_LATE, str(tmp_path / "shop.db"))
