"""Jobs whose SQLite locks form a deadlock do not wait for each other: one of them fails."""

import os
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing, contextmanager
from functools import partial

import pytest

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow._bridge import contention

PATIENCE = 20
TIMEOUT = 0.05
# the readers' locks in the index of the log, as a frozen checkpoint holds them
LOCK_INDEX = """
import fcntl, sys
with open(sys.argv[1], "r+b") as index:
    fcntl.lockf(index, fcntl.LOCK_EX, 5, 123)
    print(flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def connect(tmp_path, monkeypatch):
    """Opens a file, and yields what executes a statement as the integrations of ORMs do."""
    monkeypatch.setattr(contention, "_CHECK_EVERY", TIMEOUT)

    @contextmanager
    def connect(name):
        file = str(tmp_path / name)
        with closing(sqlite3.connect(file, timeout=TIMEOUT, isolation_level=None)) as connection:
            yield lambda statement: contention.execute_on_sqlite(
                file,
                connection,
                statement,
                partial(connection.execute, statement),
                is_repeatable=True,
            )

    for name in "ab":
        with connect(name) as execute:
            execute("CREATE TABLE note AS VALUES (1), (2), (3)")
    return connect


def run_together(bench, *functions):
    """Returns the result of each as a job, or else the reason of its failure."""
    jobs = [bench.declare(one, name=f"job{number}") for number, one in enumerate(functions)]
    handles = [job.delay() for job in jobs]
    with contention.waiting_for_databases():
        bench.settle(*jobs)
    results = [handle.result() for handle in handles]
    return [one.value if isinstance(one, Finished) else one.reason for one in results]


@pytest.fixture(autouse=True)
def _fail_if_a_wait_lasts(monkeypatch, caplog):
    monkeypatch.setattr(contention, "_WARN_AFTER", PATIENCE)
    monkeypatch.setattr(contention, "_GIVE_UP_AFTER", PATIENCE)
    yield
    assert not [one for one in caplog.get_records("call") if "steps have waited" in one.message]


def test_two_files_in_opposite_orders(bench, connect):
    both_hold_one = threading.Barrier(2, timeout=PATIENCE)

    def lock(first, second):
        with connect(first) as one, connect(second) as other:
            one("BEGIN IMMEDIATE")
            both_hold_one.wait()
            other("BEGIN IMMEDIATE")

    results = run_together(bench, lambda: lock("a", "b"), lambda: lock("b", "a"))
    assert any("database is locked" in str(one) for one in results)


def test_a_job_that_holds_one_file_waits_for_another(bench, connect, monkeypatch):
    is_held = threading.Event()
    timeouts = []
    monkeypatch.setattr(contention, "raise_if_cancelled", lambda: timeouts.append(1))

    def hold():
        with connect("b") as execute:
            execute("BEGIN IMMEDIATE")
            is_held.set()
            wait_until(lambda: len(timeouts) > 2, "the other job waits", PATIENCE)

    def lock_both():
        with connect("a") as one, connect("b") as other:
            one("BEGIN IMMEDIATE")
            is_held.wait(PATIENCE)
            other("BEGIN IMMEDIATE")

    assert run_together(bench, hold, lock_both) == [None, None]


def test_a_write_during_a_read_without_wal(bench, connect, monkeypatch):
    is_reading, is_waiting = threading.Event(), threading.Event()
    monkeypatch.setattr(contention, "raise_if_cancelled", is_waiting.set)

    def read_and_write():
        with connect("a") as execute, closing(execute("SELECT * FROM note")):
            is_reading.set()
            is_waiting.wait(PATIENCE)
            execute("INSERT INTO note VALUES (4)")

    def write():
        is_reading.wait(PATIENCE)
        with connect("a") as execute:
            execute("INSERT INTO note VALUES (5)")

    assert run_together(bench, write, read_and_write)[0] is None


@pytest.mark.slow
@pytest.mark.skipif(os.name != "posix", reason="needs fcntl")
def test_a_lock_in_the_index_of_the_log_is_waited_for_outside_a_transaction(
    bench, connect, tmp_path, monkeypatch
):
    """SQLite gives up after ten seconds, with SQLITE_PROTOCOL."""
    monkeypatch.setattr(contention, "_WARN_AFTER", 3600)
    monkeypatch.setattr(contention, "_GIVE_UP_AFTER", 3600)

    def write(name, *statements):
        command = [sys.executable, "-c", LOCK_INDEX, tmp_path / f"{name}-shm"]
        with connect(name) as execute:
            execute("PRAGMA journal_mode = WAL").fetchall()
            execute("INSERT INTO note VALUES (4)")
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as frozen:
                frozen.stdout.readline()
                if name == "a":  # the first timeout releases it
                    monkeypatch.setattr(contention, "raise_if_cancelled", frozen.stdin.close)
                for statement in statements:
                    execute(statement)
            return execute("SELECT count(*) FROM note").fetchone()[0]

    insert = "INSERT INTO note VALUES (5)"
    alone, in_transaction = run_together(
        bench, lambda: write("a", insert), lambda: write("b", "BEGIN", insert)
    )
    assert alone == 5
    assert "locking protocol" in in_transaction
