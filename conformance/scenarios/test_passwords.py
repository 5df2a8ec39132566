"""No part of a password reaches any output, whatever it contains and however it is typed."""

import logging
import socket
import traceback
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from urllib.parse import quote

import pytest
from click.testing import CliRunner

import durable_core
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_console._cli import main as cli
from durable_flow import worker
from durable_flow.blocking import BlockingClient
from durable_redis import _server

pytestmark = pytest.mark.slow

WORD = "zqx"  # each part of a password has it, and no message does
# A mark that ends a part of a URL stands twice, so that it follows two beginnings.
MARKS = [
    *"[]@@//??##%&=:, +'\\",
    "é",
    "\N{FULLWIDTH NUMBER SIGN}",
    "%ff",
    "%00",
    "?password=",
]
NOT_UTF8 = "\udcff"  # which neither a server nor the captured output can hold
PASSWORDS = 12  # for each deployment


@dataclass(frozen=True)
class Deployment:
    """Servers with a user `ada`. `forms` are their URLs, with `{}` for her password."""

    forms: list[str]
    ports: list[int]
    set_password: Callable[[str], None]
    options: dict[str, object]


def on_redis(nodes: list[servers.RedisServer], forms: list[str], **options: object) -> Deployment:
    def set_password(password: str) -> None:
        for node in nodes:
            node.call("ACL", "SETUSER", "ada", "reset", "on", f">{password}", "~*", "&*", "+@all")

    set_password("unknown")
    return Deployment(forms, [node.port for node in nodes], set_password, options)


@contextmanager
def postgres() -> Generator[Deployment]:
    with or_say_so(servers.postgres(settings={"fsync": "off"})) as server:
        server.query("CREATE ROLE ada SUPERUSER LOGIN PASSWORD 'unknown'")
        rules = Path(str(server.query("SHOW hba_file")[0][0]))
        rules.write_text(f"host all ada 127.0.0.1/32 password\n{rules.read_text()}")
        server.query("SELECT pg_reload_conf()")

        def set_password(password: str) -> None:
            server.query(f"ALTER ROLE ada PASSWORD $text${password}$text$")

        at = f"127.0.0.1:{server.port}"
        forms = [
            f"postgresql://ada:{{}}@{at}/postgres",
            f"postgresql://{at}/postgres?user=ada&password={{}}",
            "postgresql://ada:{}@127.0.0.1?dbname=postgres",
        ]
        yield Deployment(forms, [server.port], set_password, {})


@contextmanager
def redis() -> Generator[Deployment]:
    with or_say_so(servers.redis(appendfsync="no")) as server:
        at = f"127.0.0.1:{server.port}"
        yield on_redis(
            [server], [f"redis://ada:{{}}@{at}/0", f"redis://{at}?username=ada&password={{}}"]
        )


@contextmanager
def sentinels() -> Generator[Deployment]:
    with or_say_so(servers.sentinel(down_after_ms=120_000)) as watched:
        at = ",".join(f"{host}:{port}" for host, port in watched.addresses) + f"/{watched.name}"
        forms = [
            f"redis+sentinel://ada:{{}}@{at}",
            f"redis+sentinel://{at}?sentinel_username=ada&sentinel_password={{}}",
        ]
        yield on_redis([watched.primary, *watched.sentinels], forms)


@contextmanager
def cluster() -> Generator[Deployment]:
    with or_say_so(servers.redis_cluster(masters=2, replicas=0)) as made:
        at = ",".join(f"127.0.0.1:{node.port}" for node in made.nodes)
        forms = [
            f"redis+cluster://ada:{{}}@{at}",
            f"redis+cluster://{at}?username=ada&password={{}}",
        ]
        yield on_redis(list(made.nodes), forms, partitions=2)


@pytest.fixture(scope="module", params=[postgres, redis, sentinels, cluster])
def running(request: pytest.FixtureRequest) -> Iterator[Deployment]:
    with request.param() as made:
        yield made


@pytest.fixture
def deployment(running: Deployment, monkeypatch: pytest.MonkeyPatch) -> Deployment:
    """A misread URL leads to no name server, and to no other host or port."""
    resolve, connect = socket.getaddrinfo, socket.socket.connect

    def resolve_own(host: str, port: int, *args: int, **kwargs: int) -> object:
        if host != "127.0.0.1":
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve(host, port, *args, **kwargs)

    def connect_to_own(self: socket.socket, address: tuple[str, int]) -> None:
        if address[0] != "127.0.0.1" or address[1] not in running.ports:
            raise ConnectionRefusedError(f"{address} is not a server of this test")
        connect(self, address)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_own)
    monkeypatch.setattr(socket.socket, "connect", connect_to_own)
    monkeypatch.setenv("PGHOST", "127.0.0.1")
    monkeypatch.setenv("PGPORT", str(running.ports[0]))
    monkeypatch.setattr(_server, "PATIENCE", 0.0)
    monkeypatch.setattr("durable_postgres._connection.OPENING", 0.0)
    return running


def passwords(count: int, port: int) -> Iterator[str]:
    """Between them they have every mark. Some begin with digits, which could be a port."""
    for number, beginning in zip(range(count), cycle([WORD, str(port), ""])):
        yield beginning + "".join(mark + WORD for mark in MARKS[number::count])


def all_of(error: BaseException | None) -> str:
    """Also a context that a traceback would leave out."""
    if error is None:
        return ""
    return "".join([*traceback.format_exception(error), repr(error), all_of(error.__context__)])


async def open_and_show(url: str, options: dict[str, object]) -> tuple[bool, str]:
    """Returns whether a URL works, and all that can be seen of the store or the error."""
    try:
        async with durable_core.open(url, **options) as store:
            shown = [store, store.checkpointer, store.scheduler, await store.counts()]
            return True, repr(shown)
    except Exception as error:
        return False, all_of(error)


def assert_hidden(output: str, url: object) -> None:
    assert [line for line in output.lower().splitlines() if WORD in line] == [], url


async def test_a_wrong_or_unencoded_password_is_in_no_error_or_log(
    deployment: Deployment, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    deployment.set_password("unknown")
    for password in *passwords(PASSWORDS, deployment.ports[0]), WORD + NOT_UTF8 + WORD:
        for form in deployment.forms:
            url = form.format(password)
            works, shown = await open_and_show(url, deployment.options)
            assert not works, url
            assert_hidden(shown + caplog.text, url)


async def test_an_encoded_password_works_and_is_not_shown(
    deployment: Deployment, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    password = WORD.join(MARKS)
    deployment.set_password(password)
    for form in deployment.forms:
        url = form.format(quote(password, safe=""))
        works, shown = await open_and_show(url, deployment.options)
        assert works, shown
        assert_hidden(shown + caplog.text, url)


def test_no_command_prints_a_password(
    deployment: Deployment,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    capfd: pytest.CaptureFixture[str],
) -> None:
    right = f"{WORD}[{WORD}]@{WORD}/ é"
    deployment.set_password(right)
    options = [f"{name}={value}" for name, value in deployment.options.items()]
    source = tmp_path / "shop.db"
    with BlockingClient(source) as client:
        client.start("order/1")
    (tmp_path / "password_flows.py").write_text(
        "from durable_flow import workflow\n@workflow\nasync def order(run): pass\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("durable_flow.worker._command.end_at_early_signal", lambda: None)
    monkeypatch.setattr("durable_flow.worker._application.configure_logging", lambda *_, **__: None)
    form = deployment.forms[0]
    wrong = [form.format(one) for one in passwords(6, deployment.ports[0])]
    for url in [form.format(quote(right, safe="")), *wrong]:
        for command in (
            ["copy", str(source), url],
            ["doctor", url, *(f"--option={one}" for one in options)],
            [
                "copy",
                url,
                url,
                "--to-option=schema=s",
                *(f"--from-option={one}" for one in options),
            ],
        ):
            result = CliRunner().invoke(cli, command)
            assert_hidden(result.output + caplog.text, command)
    for url in wrong:
        arguments = ["password_flows", "--store", url, *(f"--option={one}" for one in options)]
        assert worker.main(arguments) == 1
        assert_hidden("".join(capfd.readouterr()) + caplog.text, url)


def test_a_url_in_the_wrong_place_or_split_by_the_shell_is_not_repeated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    """Each of these commands fails before it would connect."""
    monkeypatch.delenv("DURABLE_URL", raising=False)
    monkeypatch.setattr("durable_flow.worker._command.end_at_early_signal", lambda: None)
    store = tmp_path / "shop.db"
    with BlockingClient(store) as client:
        client.start("order/1")
    for password in passwords(10, 5432):
        login = f"postgresql://ada:{password}@unused/shop"
        split = f"postgresql://ada:{WORD} {WORD}1 {password}@unused/shop".split()
        for url in login, f"redis://unused/0?password={password}":
            for command in (
                [url],
                ["doctor", str(store), url],
                ["doctor", str(store), "--option", url],
                ["show", url, "--store", str(store)],
                ["doctor", *split],
                ["worker", url],
                ["worker", "flows", f"--url={url}"],
                ["worker", "--store", *split],
            ):
                result = CliRunner().invoke(cli, command)
                assert result.exit_code, command
                assert_hidden(result.output + "".join(capfd.readouterr()), command)


async def test_a_server_without_a_login_command_does_not_get_the_password_repeated() -> None:
    """Such a server repeats the arguments of the command that it does not know."""
    for command, protocol in ("HELLO", 3), ("AUTH", 2):
        with or_say_so(servers.redis(config={f"rename-command {command}": "other"})) as server:
            url = f"redis://ada:{WORD}@127.0.0.1:{server.port}?protocol={protocol}"
            works, shown = await open_and_show(url, {})
        assert not works
        assert "unknown command" in shown
        assert_hidden(shown, url)
