"""Workflows survive `kill -9` of their worker and of the server, and a bad neighbour."""

import asyncio
import signal
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import pytest

import durable_core
from durable_conformance.servers.fixtures import own_postgres, own_redis  # noqa: F401
from durable_core import Failed, Finished, Worker, result, start

pytestmark = pytest.mark.slow

PROGRAM = Path(__file__).with_name("saga_program.py")
NEIGHBOURS = Path(__file__).with_name("neighbours_program.py")


@pytest.mark.parametrize("server_fixture", [None, "own_postgres", "own_redis"])
def test_each_effect_happens_once(server_fixture, request, tmp_path):
    server = server_fixture and request.getfixturevalue(server_fixture)
    url = server.url if server else f"sqlite:///{tmp_path}/shop.db"
    command = [sys.executable, PROGRAM, url]

    for _ in range(3):
        assert subprocess.run(command, cwd=tmp_path).returncode == -signal.SIGKILL
        if server:
            server.kill()
            server.start()
    last = subprocess.run(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True, check=True)

    assert last.stdout == "1 piano refunded: no such street\n"
    assert (tmp_path / "effects.txt").read_text().split() == ["charge", "ship", "refund"]


async def mail(run): ...


async def test_orders_finish_beside_a_segfault_a_hung_step_and_another_service(tmp_path):
    url, lease = f"sqlite:///{tmp_path}/shop.db", timedelta(seconds=0.5)
    orders = [f"order/{number}" for number in range(3)]
    workflows = ["segfault/1", "hang/1", *orders]
    command = [sys.executable, NEIGHBOURS, url, str(lease.total_seconds()), *workflows]

    async with durable_core.open(url, lease=lease) as store:
        for workflow in workflows:
            await start(store, workflow)
        for _ in range(20):
            worker = await asyncio.to_thread(subprocess.run, command, timeout=120)
            if worker.returncode != -signal.SIGSEGV:
                break
            await asyncio.sleep(lease.total_seconds())
            await Worker(store).settle([mail])

        assert worker.returncode == 0
        assert "kills its process" in (await result(store, "segfault/1")).reason
        assert isinstance(await result(store, "hang/1"), Failed)
        assert [await result(store, order) for order in orders] == [Finished("paid")] * 3
