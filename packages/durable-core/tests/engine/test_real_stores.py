"""A saga survives `kill -9` of its worker, and of the server, on each store."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from durable_conformance.servers.fixtures import own_postgres, own_redis  # noqa: F401

pytestmark = pytest.mark.slow

PROGRAM = Path(__file__).with_name("saga_program.py")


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
