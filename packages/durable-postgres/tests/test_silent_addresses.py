"""Any address of a URL may be silent, as a lost machine is, or slow, as a sleeping server is."""

import asyncio
import socket
import subprocess
import sys
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

import psycopg
import pytest
from psycopg import AsyncCursor
from psycopg.rows import TupleRow

import durable_postgres
from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_postgres import _addresses
from durable_postgres._addresses import StoreConnection
from durable_postgres._urls import for_libpq

HOST = "127.0.0.1"
PRIMARY = "target_session_attrs=read-write"
LONG = timedelta(hours=1)


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """No default timeout ends an attempt: whatever connects has not waited for one."""
    monkeypatch.setattr(_addresses, "_HEAD_START", 0.05)
    monkeypatch.setattr(_addresses, "_SLOW", 0.1)
    monkeypatch.setattr(_addresses, "_POOL_TIMEOUT", 1000)
    monkeypatch.setattr(_addresses, "_OWN_TIMEOUT", 1000)
    monkeypatch.setattr(_addresses, "_silent_until", {})


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server((HOST, 0)) as given:
        given.setblocking(False)
        yield given


@pytest.fixture
def silent(listener: socket.socket) -> int:
    """A port that never answers."""
    return int(listener.getsockname()[1])


def url_of(*ports: int, query: str = PRIMARY) -> str:
    hosts = ",".join(f"{HOST}:{port}" for port in ports)
    return f"postgresql://postgres@{hosts}/postgres?{query}"


async def port_reached(url: str) -> int:
    async with asyncio.timeout(60), await StoreConnection.connect(for_libpq(url)) as connection:
        return connection.info.port


@asynccontextmanager
async def accepted(listener: socket.socket) -> AsyncGenerator[socket.socket]:
    async with asyncio.timeout(60):
        wire, _ = await asyncio.get_running_loop().sock_accept(listener)
        with wire:
            yield wire


@pytest.mark.parametrize(
    "form",
    [
        "postgresql://postgres@{host}:{silent},{host}:{good}/postgres?{primary}",
        "postgresql://postgres@{host}:{good},{host}:{silent}/postgres?{primary}",
        "postgresql://postgres@{host}:{silent},{host}:{good}/postgres",
        "postgresql+asyncpg://postgres@/postgres?host={host}:{silent}&host={host}:{good}",
        "postgresql://postgres@/postgres?host={host},{host}&port={silent},{good}",
        "postgresql://postgres@/postgres?host={host}&host={host}&port={silent},{good}&{primary}",
        "user=postgres hostaddr={host},{host} port={silent},{good}",
        "user=postgres host={host},{host} port={silent},{good} target_session_attrs=prefer-standby",
        "user=postgres host={host},{host} port={silent},{good} {primary} connect_timeout=1000",
    ],
)
async def test_a_silent_address_is_passed_over(
    server: servers.PostgresServer, silent: int, form: str
) -> None:
    url = form.format(host=HOST, silent=silent, good=server.port, primary=PRIMARY)
    assert await port_reached(url) == server.port


async def test_the_addresses_may_be_in_the_environment(
    server: servers.PostgresServer, silent: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PGHOST", f"{HOST},{HOST}")
    monkeypatch.setenv("PGPORT", f"{silent},{server.port}")
    assert await port_reached("postgresql://postgres@/postgres") == server.port


async def test_the_addresses_may_be_in_a_service_file(
    server: servers.PostgresServer, silent: int, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    services = tmp_path / "services"
    services.write_text(f"[shop]\nuser=postgres\nhost={HOST},{HOST}\nport={silent},{server.port}\n")
    monkeypatch.setenv("PGSERVICEFILE", str(services))
    assert await port_reached("postgresql://?service=shop") == server.port
    with pytest.raises(psycopg.OperationalError, match='service "other" not found'):
        await port_reached("postgresql://?service=other")


async def test_a_silent_address_is_tried_last_from_then_on(
    server: servers.PostgresServer, silent: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    await port_reached(url_of(silent, server.port))
    monkeypatch.setattr(_addresses, "_HEAD_START", 1000)
    assert await port_reached(url_of(silent, server.port)) == server.port


async def test_a_server_that_accepts_only_later_is_found(
    server: servers.PostgresServer, silent: int
) -> None:
    with Proxy(server.url) as standby:
        refusal = standby.lose_request(b"user")
        assert await port_reached(url_of(silent, standby.port)) == standby.port
        assert refusal.struck


@pytest.mark.parametrize("at", [b"user", b"pg_backend_pid"])
async def test_a_single_address_may_move_to_another_machine(
    server: servers.PostgresServer, at: bytes
) -> None:
    with Proxy(server.url) as address:
        silence = address.lose_request(at, cut=False)
        assert await port_reached(address.url) == address.port
        assert silence.struck


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_an_abandoned_attempt_is_disconnected(
    server: servers.PostgresServer, listener: socket.socket, silent: int, is_cancelled: bool
) -> None:
    url = url_of(silent) if is_cancelled else url_of(silent, server.port)
    connecting = asyncio.create_task(port_reached(url))
    async with accepted(listener) as wire:
        if is_cancelled:
            connecting.cancel()
        await asyncio.wait([connecting])
        loop = asyncio.get_running_loop()
        while await loop.sock_recv(wire, 1024):
            pass
    assert connecting.cancelled() == is_cancelled


@pytest.mark.slow
async def test_the_store_opens_and_transacts(url: str, silent: int) -> None:
    async def effect(cursor: AsyncCursor[TupleRow]) -> int:
        return cursor.connection.info.port

    both = url.replace("@", f"@{HOST}:{silent},") + f"?{PRIMARY}"
    async with durable_postgres.open(both) as store:
        await store.arrive("w", "input", 1)
        (turn,) = await store.begin(LONG, LONG)
        assert f":{await store.checkpointer.transact(turn.holder, 'port', effect)}/" in url


@pytest.mark.slow
@pytest.mark.parametrize(("command", "expected"), [("list", "order/1"), ("doctor", "its clock")])
async def test_the_cli_gets_past_a_silent_address(
    own: servers.PostgresServer, silent: int, command: str, expected: str
) -> None:
    """In its own process, and so with the default timeouts."""
    pytest.importorskip("durable_console", reason="the CLI is a distribution of its own")
    async with durable_postgres.open(own.url) as store:
        await store.arrive("order/1", "input", 1)
        (turn,) = await store.begin(LONG, LONG)
        await store.finish(turn, "shipped")
    both = own.url.replace("@", f"@{HOST}:{silent},") + f"?{PRIMARY}"
    arguments = [sys.executable, "-m", "durable_console", command, "--store", both]
    printed = await asyncio.to_thread(subprocess.check_output, arguments, text=True, timeout=100)
    assert expected in printed


@pytest.mark.slow
@pytest.mark.parametrize("query", ["", "?connect_timeout=1000"])
async def test_the_store_opens_on_a_single_host_that_is_slow_to_wake(
    own: servers.PostgresServer, monkeypatch: pytest.MonkeyPatch, query: str
) -> None:
    """The user's timeout replaces a default that is too short."""
    monkeypatch.setattr("durable_postgres._connection.OPENING", 0.0)
    monkeypatch.setattr(_addresses, "_SLOW", 1000)  # only the first attempt can succeed
    if query:
        monkeypatch.setattr(_addresses, "_OWN_TIMEOUT", 2)
    own.pause()
    asyncio.get_running_loop().call_later(3, own.resume)
    async with durable_postgres.open(own.url + query) as store:
        assert (await store.arrive("w", "input", 1)).first


@pytest.mark.slow
async def test_a_slow_host_is_waited_for(server: servers.PostgresServer) -> None:
    with Proxy(server.url) as slow:
        slow.delay(replies=timedelta(seconds=2.5))  # longer than an attempt of a later round
        assert await port_reached(url_of(slow.port, query="sslmode=disable")) == slow.port


@pytest.mark.slow
async def test_the_preferred_host_gets_the_users_timeout(server: servers.PostgresServer) -> None:
    with Proxy(server.url) as slow:
        slow.delay(replies=timedelta(seconds=0.5))
        url = url_of(slow.port, server.port, query="connect_timeout=1000")
        assert await port_reached(url) == slow.port


@pytest.mark.slow
@pytest.mark.parametrize("where", ["url", "environment"])
async def test_the_users_timeout_ends_the_wait_and_each_address_is_named(
    server: servers.PostgresServer, silent: int, monkeypatch: pytest.MonkeyPatch, where: str
) -> None:
    url = url_of(silent, server.port, query=f"{PRIMARY}&dbname=missing&password=secret")
    if where == "url":
        url += "&connect_timeout=2"
    else:
        monkeypatch.setenv("PGCONNECT_TIMEOUT", "2")
    with pytest.raises(psycopg.OperationalError) as raised:
        await port_reached(url)
    assert f"port {silent}: connection timeout expired" in str(raised.value)
    assert f"port {server.port}: " in str(raised.value)
    assert "secret" not in str(raised.value)
