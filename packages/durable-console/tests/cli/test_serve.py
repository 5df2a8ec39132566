"""`durable console` as a process: who may come in."""

import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest


def status(port: int, path: str, host: str) -> int:
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", path, headers={"Host": host, "Connection": "close"})
        with connection.getresponse() as answer:
            return answer.status


@pytest.mark.parametrize(
    ("host", "is_open"),
    [
        pytest.param("127.0.0.1", True, id="this machine"),
        pytest.param("0.0.0.0", False, id="others"),
    ],
)
def test_others_need_the_token_that_is_printed(shop: str, host: str, is_open: bool) -> None:
    command = [
        sys.executable,
        "-m",
        "durable_console",
        "console",
        shop,
        "--port",
        "0",
        "--host",
        host,
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
        try:
            assert running.stdout is not None
            printed: str = running.stdout.readline()
            address = urlsplit(printed.strip())
            assert address.port is not None
            assert status(address.port, "/overview", "localhost") == (200 if is_open else 401)
            assert status(address.port, "/overview", "evil.example") == (421 if is_open else 401)
            assert status(address.port, f"/?{address.query}", "shop.example") == (
                421 if is_open else 303
            )
        finally:
            running.kill()
