"""A worker with a periodic job that starts while its server refuses writes."""

import signal
import sys
from contextlib import contextmanager

import pytest
import redis
from supervised import supervised

from durable_conformance import servers
from durable_flow.blocking import BlockingClient

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform == "win32", reason="the tests cannot start a server there"),
]

APP = """
from datetime import timedelta
from durable_flow import BlockingClient

@BlockingClient({url!r}).job(name="tick", every=timedelta(seconds=1))
def tick() -> None:
    print("it has ticked", flush=True)
"""
# Opening a Redis store writes, so the server begins to refuse only afterwards.
REFUSING_REDIS = """
from contextlib import asynccontextmanager
import durable_core, redis

@asynccontextmanager
async def store():
    async with durable_core.open({url!r}) as opened:
        redis.Redis.from_url({url!r}).config_set("min-replicas-to-write", 1)
        yield opened
"""
WAITING = "the schedules cannot be applied"


@contextmanager
def read_only_postgres():
    """Yields the URL, and a function that makes the server writable."""
    with servers.postgres(settings={"fsync": "off"}) as server:
        with BlockingClient(server.url) as client:
            client.status("tick/1")  # creates the tables

        def set_read_only(value):
            server.query(f"ALTER SYSTEM SET default_transaction_read_only = {value}")
            server.query("SELECT pg_reload_conf()")

        set_read_only("on")
        yield server.url, lambda: set_read_only("off")


@contextmanager
def worker_on(url, folder, *options):
    (folder / "app.py").write_text(APP.format(url=url))
    command = [sys.executable, "-m", "durable_flow.worker", "app", *options]
    with supervised(folder, command, DURABLE_URL=url) as worker:
        yield worker


def test_it_waits_until_it_can_create_the_schedule(tmp_path):
    with (
        read_only_postgres() as (url, allow_writes),
        worker_on(url, tmp_path, "--processes", "2") as worker,
    ):
        worker.wait_for(WAITING)
        allow_writes()
        worker.wait_for("it has ticked")
        assert worker.stop() == 0
        assert worker.log.count(WAITING) == 1
        assert "ReadOnlySqlTransaction" in worker.log
        assert "Traceback" not in worker.log


@pytest.mark.parametrize(("options", "status"), [([], -signal.SIGTERM), (["--processes", "2"], 0)])
def test_a_signal_ends_the_wait_as_it_ends_the_import(tmp_path, own_redis, options, status):
    (tmp_path / "refusing.py").write_text(REFUSING_REDIS.format(url=own_redis.url))
    with worker_on(own_redis.url, tmp_path, "--app", "refusing:store", *options) as worker:
        worker.wait_for(WAITING)
        assert worker.stop() == status
        assert "Traceback" not in worker.log


def test_it_waits_for_a_redis_that_has_lost_its_replicas(tmp_path):
    with servers.redis() as server, redis.Redis.from_url(server.url) as operator:
        (tmp_path / "refusing.py").write_text(REFUSING_REDIS.format(url=server.url))
        with worker_on(server.url, tmp_path, "--app", "refusing:store") as worker:
            worker.wait_for(WAITING)
            operator.config_set("min-replicas-to-write", 0)
            worker.wait_for("it has ticked")
            assert worker.stop() == 0
            assert "NOREPLICAS" in worker.log


def test_a_store_that_cannot_even_be_opened_ends_the_command_with_one_line(tmp_path):
    with servers.redis() as server, redis.Redis.from_url(server.url) as operator:
        operator.config_set("min-replicas-to-write", 1)
        with worker_on(server.url, tmp_path) as worker:
            assert worker.wait() == 1
            [line] = worker.log.splitlines()
            assert "the store cannot be opened: ResponseError: NOREPLICAS" in line
