"""Programs that fork while they have their own connections to the store's file. [ANY-FORK]

Staying connected at a fork, or only keeping the log from being deleted, would pass some of these
tests, and lose rows in others.
"""

import asyncio
import os
import shutil
import sqlite3
import subprocess
import threading
from contextlib import closing

import pytest
from sqlalchemy import create_engine, text

from durable_sqlite import SqliteDurable
from forked_children import (
    FORKS,
    arrivals,
    connect,
    fork,
    forked,
    insert,
    lockless,
    needs_hold,
    rows,
    run_program,
)

pytestmark = FORKS


def run_with_preexec_fn():
    subprocess.run(["true"], preexec_fn=os.setsid, check=True)


def run_under_uvloop(**options):
    import uvloop  # which Windows does not have

    async def run():
        process = await asyncio.create_subprocess_exec("true", **options)
        await process.wait()

    uvloop.run(run())


def run_under_uvloop_with_preexec_fn():
    run_under_uvloop(preexec_fn=os.setsid)


# A lockless child, and a later fork


@needs_hold
@pytest.mark.parametrize(
    "fork_again", [fork, run_with_preexec_fn, run_under_uvloop, run_under_uvloop_with_preexec_fn]
)
async def test_a_second_fork_loses_no_row_of_a_lockless_child(path, durable, fork_again):
    with lockless(path) as child:
        child.call("insert", "before")
        await asyncio.to_thread(fork_again)
        child.call("insert", "after")
    assert rows(path) == ["before", "after"]


@needs_hold
async def test_a_second_fork_loses_no_row_beside_a_pool_of_sqlalchemy(path, durable):
    engine = create_engine(f"sqlite:///{path}")
    with engine.begin() as connection:
        connection.execute(text("CREATE TABLE uploads (name)"))

    def insert_with_engine(name):
        with engine.begin() as connection:
            connection.execute(text("INSERT INTO uploads VALUES (:name)"), {"name": name})

    def prepare(writer):
        engine.dispose(close=False)  # as SQLAlchemy advises for a child
        writer.insert = insert_with_engine

    with forked(path, prepare) as child:
        child.call("insert", "before")
        engine.dispose()
        fork()
        child.call("insert", "after")
    assert rows(path) == ["before", "after"]


@needs_hold
async def test_a_lockless_child_uses_its_store_after_a_second_fork(path, durable):
    with lockless(path) as child:
        child.call("arrive", "before")
        fork()
        child.call("arrive", "after")
    assert await arrivals(path) == ["before", "after"]


@needs_hold
async def test_a_fork_loses_no_row_of_a_child_that_is_older_than_the_store(path):
    with closing(connect(path)) as own:
        own.execute("PRAGMA journal_mode = WAL")
        insert(own, "parent")
        with forked(path) as child:
            child.call("insert", "before")
            async with SqliteDurable.at(path):
                own.close()
                fork()
                child.call("insert", "after")
                assert rows(path) == ["parent", "before", "after"]


@needs_hold
async def test_a_lockless_child_that_outlives_the_store_loses_its_later_rows(path, durable):
    """A known limitation. The file stays intact, and a store in that child notices."""
    with lockless(path) as child:
        child.call("insert", "before")
        child.call("arrive", "before")
        await durable.aclose()
        child.call("insert", "after")
        with pytest.raises(sqlite3.OperationalError, match="was forked while a connection"):
            child.call("arrive", "after")
    assert rows(path) == ["before"]
    assert await arrivals(path) == ["before"]


# Children that have their own locks

ORPHAN = """
import asyncio, os, sys
from durable_sqlite import SqliteDurable
from forked_children import connect, insert

store = SqliteDurable.at(sys.argv[1])
asyncio.run(store.arrive("w", "parent", 1))
has_written, tell_written = os.pipe()
has_exited, open_until_exit = os.pipe()
if os.fork():
    os.read(has_written, 1)
    asyncio.run(store.aclose())
else:
    os.close(open_until_exit)
    own = connect(sys.argv[1])
    insert(own, "before")
    os.write(tell_written, b".")
    os.read(has_exited, 1)
    insert(own, "after")
    os._exit(0)
"""


@pytest.mark.slow
def test_a_child_writes_on_after_its_parent_has_exited(path):
    run_program(ORPHAN, path)
    assert rows(path) == ["before", "after"]


async def test_a_child_that_closes_its_inherited_connection_outlives_the_store(path, durable):
    with closing(connect(path)) as own, forked(path, lambda _: own.close()) as child:
        child.call("insert", "before")
        own.close()
        await durable.aclose()
        child.call("insert", "after")
    assert rows(path) == ["before", "after"]


async def test_the_rows_of_a_later_child_outlive_the_store_beside_a_lockless_one(path, durable):
    with lockless(path), forked(path) as later:
        later.call("insert", "before")
        await durable.aclose()
        later.call("insert", "after")
    assert rows(path) == ["before", "after"]


async def test_the_store_of_a_later_child_outlives_its_parents_beside_a_lockless_one(path, durable):
    with lockless(path), forked(path) as later:
        later.call("arrive", "before")
        await durable.aclose()
        later.call("arrive", "after")
    assert await arrivals(path) == ["before", "after"]


# What a fork must not leave behind


async def test_a_daemon_may_close_its_descriptors_and_fork_again(path, durable):
    def become_daemon(writer):
        kept = writer.pipe.fileno()
        os.closerange(3, kept)
        os.closerange(kept + 1, 1024)
        logs = [os.open(f"{path}.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND) for _ in range(100)]
        fork()
        for log in logs:
            os.write(log, b".")

    with lockless(path), forked(path, become_daemon) as daemon:
        daemon.call("insert", "daemon")
    assert rows(path) == ["daemon"]
    assert os.stat(f"{path}.log").st_size == 100


async def test_a_closed_file_is_whole_beside_a_lockless_child(path, durable, tmp_path):
    with lockless(path):
        fork()
        with closing(connect(path)) as own:
            insert(own, "last")
        await durable.aclose()
        copy = shutil.copy(path, tmp_path / "copy.db")
    assert rows(copy) == ["last"]


COUNTING = """
WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 20000)
SELECT count(DISTINCT hex(n)) FROM numbers
"""


@pytest.mark.slow
async def test_no_child_hangs_beside_a_thread_that_is_busy_in_another_database(path, durable):
    """That thread often has SQLite's mutexes, so a hook in the child must not call SQLite."""
    has_ended = threading.Event()

    def count():
        with closing(sqlite3.connect(":memory:")) as cache:
            while not has_ended.is_set():
                cache.execute(COUNTING).fetchall()

    def offer_process_id(writer):
        writer.process_id = os.getpid

    counting = threading.Thread(target=count)
    counting.start()
    try:
        for _ in range(30):
            with forked(path, offer_process_id) as child:
                assert child.call("process_id") != os.getpid()
    finally:
        has_ended.set()
        counting.join()
