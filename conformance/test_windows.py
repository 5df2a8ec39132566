"""What needs code of its own on Windows. There the sample runs this file."""

import asyncio
import os
import select
import subprocess
import sys
from datetime import timedelta

import psycopg
import pytest

import durable_core
from durable_conformance import servers
from durable_core import Finished
from durable_flow.runtime import Worker, result, start

IS_WINDOWS = sys.platform == "win32"
pytestmark = [] if IS_WINDOWS else [pytest.mark.slow]

HOLDS_A_CLAIM = """
import asyncio, datetime, sys, durable_core

async def main():
    day = datetime.timedelta(days=1)
    async with durable_core.open(sys.argv[1], lease=day) as store:
        print(len(await store.begin(day, day)), flush=True)
        await asyncio.sleep(600)

asyncio.run(main())
"""


@pytest.fixture
def sqlite(tmp_path):
    return f"sqlite:///{tmp_path.as_posix()}/shop.db"


@pytest.fixture
def postgres():
    if url := os.environ.get("DURABLE_TEST_WINDOWS_POSTGRES_URL"):
        yield url
    elif IS_WINDOWS:
        pytest.skip("Windows cannot start Postgres: set DURABLE_TEST_WINDOWS_POSTGRES_URL")
    else:
        with servers.shared("postgres") as address, servers.fresh_database(address) as url:
            yield url


def python(*arguments):
    done = subprocess.run([sys.executable, *arguments], capture_output=True, input=b"", timeout=300)
    assert done.returncode == 0, done.stderr
    return done.stdout.decode("utf-8")


def with_store(url, use):
    async def main():
        async with durable_core.open(url) as store:
            return await use(store)

    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
        return runner.run(main())


def test_the_cli_opens_postgres(postgres):
    with_store(postgres, lambda store: start(store, "order/1"))
    assert "order/1" in python("-m", "durable_console", "--store", postgres, "list")


def test_the_cli_stores_an_argument_as_it_is_given(sqlite):
    text = "$$5 for %OS%"
    with_store(sqlite, lambda store: start(store, "order/1"))
    python("-m", "durable_console", "--store", sqlite, "start", "--text", "order/2", text)
    assert with_store(sqlite, lambda store: store.checkpointer.load("order/2"))["input"] == text


def test_the_cli_writes_any_character_to_a_pipe(sqlite):
    with_store(sqlite, lambda store: start(store, "order/Łódź"))
    assert "order/Łódź" in python("-m", "durable_console", "--store", sqlite, "list")


def test_the_kit_imports_without_the_modules_of_unix():
    python(
        "-c",
        "import asyncio, signal, sys; sys.modules.update(fcntl=None, pwd=None);"
        "vars(signal).pop('SIGKILL', None); import durable_conformance.servers",
    )


def test_a_call_succeeds_after_postgres_has_closed_idle_connections(postgres, monkeypatch):
    async def use(store):
        await start(store, "order/3")
        async with await psycopg.AsyncConnection.connect(postgres) as operator:
            await operator.execute(
                "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity "
                "WHERE datname = current_database() AND pid <> pg_backend_pid()"
            )
        monkeypatch.delattr(select, "poll", raising=False)
        return await store.deliver("order/3", "hello")

    assert with_store(postgres, use).value == "hello"


@pytest.mark.skipif(sys.platform == "darwin", reason="on macOS a claim lasts for its lease")
async def test_sqlite_ends_a_claim_when_its_process_is_killed_and_not_before(sqlite):
    async def order(run):
        return "shipped"

    async with durable_core.open(sqlite) as store:
        await start(store, "order/1")
        other = await asyncio.create_subprocess_exec(
            sys.executable, "-c", HOLDS_A_CLAIM, sqlite, stdout=subprocess.PIPE
        )
        try:
            assert int(await other.stdout.readline()) == 1
            minute = timedelta(minutes=1)
            assert await store.checkpointer.claim("order/1", minute, minute) is None
        finally:
            other.kill()
            await other.communicate()
        async with Worker(store).running(order):
            assert await result(store, "order/1", wait=minute) == Finished("shipped")
