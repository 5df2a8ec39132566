"""`durable console`: who may come in."""

import stat
import subprocess
import sys
from collections.abc import Generator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import SplitResult, urlsplit

import pytest
from click.testing import CliRunner

from durable_console._cli import main


@contextmanager
def served(url: str, *flags: str) -> Generator[SplitResult]:
    """Yields the address that the command has printed."""
    command = [sys.executable, "-m", "durable_console", "console", url, "--port", "0", *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
        try:
            assert running.stdout is not None
            printed: str = running.stdout.readline()
            yield urlsplit(printed.strip())
        finally:
            running.kill()


def status(address: SplitResult, path: str, host: str = "localhost") -> int:
    with closing(HTTPConnection("127.0.0.1", address.port, timeout=60)) as connection:
        connection.request("GET", path, headers={"Host": host, "Connection": "close"})
        with connection.getresponse() as answer:
            return answer.status


@pytest.mark.slow
def test_users_of_this_machine_need_the_token_that_is_printed(shop: str) -> None:
    with served(shop) as address:
        assert status(address, "/overview") == 401
        assert status(address, f"/?{address.query}") == 303
        assert status(address, f"/?{address.query}", "shop.example") == 421


@pytest.mark.slow
def test_so_do_others_under_any_host_name(shop: str) -> None:
    with served(shop, "--host", "0.0.0.0") as address:
        assert status(address, "/overview", "shop.example") == 401
        assert status(address, f"/?{address.query}", "shop.example") == 303


@pytest.mark.slow
def test_no_token_admits_this_machine(shop: str) -> None:
    with served(shop, "--no-token") as address:
        assert address.query == ""
        assert status(address, "/overview") == 200
        assert status(address, "/overview", "evil.example") == 421


@pytest.fixture
def launched(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What the browser is started with. The server returns immediately."""

    async def serve(*_: object, **__: object) -> None: ...

    arguments: list[str] = []
    monkeypatch.setattr("click.launch", arguments.append)
    monkeypatch.setattr("uvicorn.Server.serve", serve)
    monkeypatch.setattr("uvicorn.Config.configure_logging", lambda _: None)
    monkeypatch.setattr("durable_console._web.audit.log.handlers", [])
    return arguments


@pytest.mark.usefixtures("launched")
@pytest.mark.parametrize(
    ("flags", "error"),
    [
        (["--no-token", "--host", "0.0.0.0"], "--no-token would admit everyone"),
        (["--no-token", "--host", "::"], "--no-token would admit everyone"),
        (["--host", ""], "--host is empty"),
    ],
)
def test_a_console_is_not_opened_to_others_by_mistake(
    shop: str, flags: list[str], error: str
) -> None:
    refused = CliRunner().invoke(main, ["console", shop, "--port", "0", *flags])
    assert refused.exit_code == 2
    assert error in refused.output


def test_the_token_reaches_the_browser_in_a_private_file(
    shop: str, launched: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[tuple[int, str]] = []

    async def serve(*_: object, **__: object) -> None:
        page = Path(launched[0])
        seen.append((stat.S_IMODE(page.parent.stat().st_mode), page.read_text()))  # noqa: ASYNC240

    monkeypatch.setattr("uvicorn.Server.serve", serve)
    address = CliRunner().invoke(main, ["console", shop, "--port", "0", "--open"]).stdout.split()[0]
    [(mode, page)], [argument] = seen, launched
    assert address.partition("?token=")[2] not in argument
    assert (mode, address in page) == (0o700, True)
    assert not Path(argument).exists()


def test_without_a_token_the_browser_gets_the_address(shop: str, launched: list[str]) -> None:
    ended = CliRunner().invoke(main, ["console", shop, "--port", "0", "--open", "--no-token"])
    assert launched == ended.stdout.split()[:1]
