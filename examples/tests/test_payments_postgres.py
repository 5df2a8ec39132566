"""The payments example on a Postgres of its own that is killed in the middle of a batch."""

import subprocess
import sys
from collections.abc import Callable

import pytest

from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so

HALFWAY = 8  # workers killed, of twenty


def killed(server: servers.PostgresServer) -> None:
    server.kill()
    server.start()


def batch(url: str, seed: int, orders: int, trouble: Callable[[], None]) -> str:
    """Run the example, make trouble in the middle, and give what it printed."""
    command = [
        sys.executable,
        "-m",
        "examples.payments",
        "--orders",
        str(orders),
        "--seed",
        str(seed),
        "--store",
        url,
    ]
    lines: list[str] = []
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as ran:
        assert ran.stdout is not None
        made = False
        for line in ran.stdout:
            lines.append(line)
            if not made and any(
                f"{kills:2} workers killed" in line for kills in range(HALFWAY, 21)
            ):
                trouble()
                made = True
    said = "".join(lines)
    assert made, said
    assert ran.returncode == 0, said
    return said


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_books_balance_though_workers_are_killed_and_the_server_restarted() -> None:
    """Twenty workers are killed and the server is restarted: every order ends, once, and so does
    its money and its goods.
    """
    with or_say_so(servers.postgres()) as server:
        printed = batch(server.url, 7, 20, lambda: killed(server))
    assert printed.endswith("The books balance.\n")
