"""A file that is in use under one name is refused under another, which would begin a second log."""

import sqlite3
import subprocess
import sys
from contextlib import closing
from datetime import timedelta

import pytest

from durable_core.errors import Misconfigured
from durable_sqlite import SqliteDurable, _second_name

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows the lock")

HOLDER = """
import sqlite3, sys
connection = sqlite3.connect(sys.argv[1], isolation_level=None)
connection.execute("CREATE TABLE only_in_the_log (id)")
print("open", flush=True)
sys.stdin.read()
connection.close()
"""


@pytest.fixture(autouse=True)
def short_patience(monkeypatch):
    monkeypatch.setattr(_second_name, "_PATIENCE", 0.02)


@pytest.fixture
def second(path):
    return path.with_name("second.db")


async def start_at(path, workflow):
    async with SqliteDurable.at(path) as store:
        await store.arrive(workflow, "input", 1)
        return [one.workflow for one in await store.workflows()]


@pytest.mark.parametrize("was_used_before", [False, True])
async def test_a_hard_link_is_refused_while_another_process_uses_the_file(
    path, second, was_used_before
):
    await start_at(path, "first")
    second.hardlink_to(path)
    if was_used_before:
        await start_at(second, "first")
    command = [sys.executable, "-I", "-S", "-c", HOLDER, path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:  # noqa: ASYNC220
        assert holder.stdout.readline() == b"open\n"
        with pytest.raises(Misconfigured, match="in use under another name"):
            await start_at(second, "refused")
    assert await start_at(second, "later") == ["first", "later"]
    with closing(sqlite3.connect(second)) as connection:
        assert connection.execute("SELECT * FROM only_in_the_log").fetchall() == []


async def test_the_new_name_of_an_open_file_is_refused(path, second, durable):
    await durable.arrive("first", "input", 1)
    path.rename(second)
    with pytest.raises(Misconfigured, match="move it back"):
        await start_at(second, "refused")
    second.rename(path)
    assert await start_at(path, "later") == ["first", "later"]


async def test_twin_a_hard_link_that_nobody_opens_is_harmless(path, second, durable):
    await durable.arrive("first", "input", 1)
    second.hardlink_to(path)
    assert await start_at(path, "later") == ["first", "later"]


async def test_twin_the_application_may_have_just_turned_on_the_log(path):
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("PRAGMA journal_mode = WAL").fetchall()
        assert await start_at(path, "first") == ["first"]


async def test_twin_a_reader_of_a_file_without_a_log_only_locks_it(path):
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("CREATE TABLE own (id); BEGIN; SELECT * FROM own")
        with pytest.raises(sqlite3.OperationalError, match="locked"):
            async with SqliteDurable.at(path, busy_timeout=timedelta(milliseconds=20)):
                pass
