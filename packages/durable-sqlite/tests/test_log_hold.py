"""The locks that keep the log during a fork: for which files, and that they end with the fork."""

import ctypes
import os
import shutil
import sqlite3
import subprocess
from contextlib import closing, suppress

import pytest

from durable_sqlite import SqliteDurable
from forked_children import (
    FORKS,
    connect,
    fork,
    forked,
    insert,
    is_locked,
    lockless,
    needs_hold,
    rows,
    run_program,
)

pytestmark = [*FORKS, needs_hold]


def open_files():
    """Returns what the descriptors of this process stand for."""
    found = []
    for descriptor in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):  # that of the listing
            found.append(os.readlink(f"/proc/self/fd/{descriptor}"))
    return found


def has_log(path):
    return os.path.exists(f"{path}-wal")


async def test_the_log_is_held_for_several_stores_on_one_file(path, durable, other):
    await durable.arrive("w", "one", 1)
    await other.arrive("w", "other", 1)
    with lockless(path) as child:
        child.call("insert", "before")
        fork()
        child.call("insert", "between")
        await durable.aclose()
        fork()
        child.call("insert", "after")
    assert rows(path) == ["before", "between", "after"]


@pytest.mark.slow
async def test_the_log_of_each_file_is_held(path, durable, tmp_path):
    audit = tmp_path / "audit.db"
    async with SqliteDurable.at(audit):
        with lockless(path) as one, lockless(audit) as other:
            one.call("insert", "before")
            other.call("insert", "before")
            fork()
            one.call("insert", "after")
            other.call("insert", "after")
        assert rows(path) == rows(audit) == ["before", "after"]


@pytest.mark.parametrize("has_connection", [False, True])
async def test_no_lock_outlasts_the_fork(path, durable, has_connection):
    with closing(connect(path)) as own:
        if not has_connection:
            own.close()
        with forked(path):
            own.close()
            await durable.aclose()
            assert not has_log(path)


async def test_no_lock_on_the_database_stays_with_an_earlier_child(path, durable):
    with lockless(path):
        fork()
        await durable.aclose()
        assert not is_locked(path)


async def test_no_lock_stays_with_a_descriptor_that_a_child_has_inherited(path, durable):
    """SQLite gives those of closed connections to new ones, and so to the store."""
    with closing(connect(path)) as own:
        readers = [sqlite3.connect(f"file:{path}?mode=ro", uri=True) for _ in range(6)]
        with forked(path):
            for connection in (own, *readers):
                connection.close()
            fork()
            await durable.aclose()
            assert not is_locked(path)


async def test_a_fork_leaves_no_descriptor_in_either_process(path, durable):
    def sockets():
        return {file for file in open_files() if file.startswith("socket:")}

    def offer_open_files(writer):
        writer.open_files = open_files

    before = sockets()
    with forked(path, offer_open_files) as child:
        in_child = child.call("open_files")
    assert not {str(path), f"{path}-wal", f"{path}-shm"}.intersection(in_child)
    assert len({file for file in in_child if file.startswith("socket:")} - before) == 1  # its pipe
    assert sockets() <= before


async def test_a_program_that_is_executed_inherits_no_descriptor(durable):
    def list_descriptors(**options):
        return subprocess.check_output(["ls", "/proc/self/fd"], close_fds=False, **options)

    assert list_descriptors(preexec_fn=os.setsid) == list_descriptors()


async def test_a_fork_that_fails_keeps_the_log_and_no_lock(path, durable):
    with lockless(path) as child:
        child.call("insert", "before")
        ctypes.pythonapi.PyOS_BeforeFork()  # `os.fork` calls these two, and then raises
        ctypes.pythonapi.PyOS_AfterFork_Parent()
        child.call("insert", "after")
        await durable.aclose()
        assert not is_locked(path)
    assert rows(path) == ["before", "after"]


async def test_a_log_that_is_lost_after_a_fork_is_reported_at_the_close(path, durable, caplog):
    fork()
    os.unlink(f"{path}-wal")
    await durable.aclose()
    assert "removed or replaced" in caplog.text


async def test_a_file_that_is_moved_away_during_a_fork_keeps_its_log(path, durable, caplog):
    with closing(connect(path)) as own:
        insert(own, "before")
    moved = path.rename(path.with_name("moved.db"))
    fork()
    moved.rename(path)
    assert (await durable.arrive("w", "after", 1)).first
    assert rows(path) == ["before"]
    assert not caplog.records


STUCK_CHILD = """
import asyncio, os, signal, sys

os.register_at_fork(after_in_child=signal.pause)  # before the store's own hook

from durable_sqlite import SqliteDurable

store = SqliteDurable.at(sys.argv[1])
asyncio.run(store.arrive("w", "parent", 1))
if not (child := os.fork()):
    os._exit(0)
try:
    asyncio.run(store.aclose())
finally:
    os.kill(child, signal.SIGKILL)
"""


@pytest.mark.slow
def test_the_locks_end_without_the_help_of_the_child(path):
    run_program(STUCK_CHILD, path)
    assert not has_log(path)


CLOSED_DURING_FORK = """
import asyncio, os, shutil, sys

os.register_at_fork(after_in_parent=lambda: own.close())  # before the store connects again

from durable_sqlite import SqliteDurable
from forked_children import connect, forked, insert

path, copy = sys.argv[1:]
store = SqliteDurable.at(path)
asyncio.run(store.arrive("w", "parent", 1))
own = connect(path)
insert(own, "before the close")
with forked(path):
    asyncio.run(store.aclose())
    own = connect(path)
    insert(own, "after the close")
    own.close()
    shutil.copy(path, copy)
"""


@pytest.mark.slow
def test_a_lock_that_a_child_keeps_leaves_only_later_commits_in_the_log(path, tmp_path):
    """A known limitation: a copy without the log lacks those."""
    run_program(CLOSED_DURING_FORK, path, tmp_path / "copy.db")
    assert rows(tmp_path / "copy.db") == ["before the close"]
    assert rows(path) == ["before the close", "after the close"]


@pytest.mark.skipif(
    sqlite3.sqlite_version_info < (3, 51), reason="before 3.51, a lock on the index keeps no log"
)
async def test_a_lockless_child_keeps_the_log_after_a_second_fork(path, durable, tmp_path):
    """The same limitation, for the lock on the index."""
    with lockless(path):
        fork()
        with closing(connect(path)) as own:
            insert(own, "before the close")
        await durable.aclose()
        with closing(connect(path)) as own:
            insert(own, "after the close")
        copy = shutil.copy(path, tmp_path / "copy.db")
    assert rows(copy) == ["before the close"]
    assert rows(path) == ["before the close", "after the close"]
    assert not has_log(path)


CHILD_FORKS_TOO = """
import asyncio, os, sys

during_fork = []  # before the store connects again
os.register_at_fork(after_in_parent=lambda: during_fork and during_fork.pop()())

from durable_sqlite import SqliteDurable, _file_locks
from forked_children import fork, lockless

def check_hold():
    child.call(sys.argv[2])
    with open(f"{path}-shm", "rb") as index:
        print(_file_locks.is_locked(index.fileno(), 128))

path = sys.argv[1]
store = SqliteDurable.at(path)
asyncio.run(store.arrive("w", "parent", 1))
with lockless(path) as child:
    child.call("arrive", "child")
    during_fork.append(check_hold)
    fork()
"""


@pytest.mark.slow
@pytest.mark.parametrize("method", ["fork", "fork_while_reading"])
def test_the_fork_of_a_lockless_child_leaves_its_parents_lock_on_the_index(path, method):
    """Both have one open file. Without the lock, the parent would empty it under the child."""
    assert run_program(CHILD_FORKS_TOO, path, method).stdout == "True\n"


DAEMON = """
import asyncio, os, sys

from durable_sqlite import SqliteDurable
from forked_children import connect, fork, lockless

path, has_inherited = sys.argv[1], sys.argv[2] == "True"
own = connect(path)
own.execute("PRAGMA journal_mode = WAL")
own.execute("SELECT * FROM uploads").fetchall()
if not has_inherited:
    own.close()
end_of_parent, parent = os.pipe()
if os.fork():
    os._exit(0)
os.close(parent)
os.read(end_of_parent, 1)

store = SqliteDurable.at(path)
asyncio.run(store.arrive("w", "daemon", 1))
own.close()
with lockless(path) as child:
    child.call("insert", "before")
    fork()
    child.call("insert", "after")
asyncio.run(store.aclose())
"""


@pytest.mark.slow
@pytest.mark.parametrize("has_inherited", [False, True])
def test_a_daemon_holds_the_log_for_its_own_children(path, has_inherited):
    run_program(DAEMON, path, str(has_inherited))
    assert rows(path) == ["before", "after"]
