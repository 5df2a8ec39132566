"""Forked children that write to a database when they are told to, and what the file has then.

A child is *lockless* if it has inherited a connection of the application. SQLite then believes that
the child has locks which only its parent has.
"""

import asyncio
import multiprocessing
import os
import signal
import sqlite3
import subprocess
import sys
import time
from contextlib import closing, contextmanager
from functools import cached_property
from pathlib import Path

import pytest

from durable_sqlite import SqliteDurable

PATIENCE = 60

FORKS = [
    pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork"),
    pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning"),
]
needs_hold = pytest.mark.skipif(
    sys.platform != "linux", reason="only Linux can hold the log during a fork"
)


def connect(path):
    """Returns a connection of the application. It has its locks, and the table `uploads`."""
    own = sqlite3.connect(path, timeout=PATIENCE, isolation_level=None, check_same_thread=False)
    own.execute("CREATE TABLE IF NOT EXISTS uploads (name)")
    return own


def insert(connection, name):
    connection.execute("INSERT INTO uploads VALUES (?)", [name])


class Writer:
    """What a child can do. It keeps its connection and its store open from their first use on."""

    def __init__(self, path, pipe):
        self.path = path
        self.pipe = pipe

    @cached_property
    def connection(self):
        return connect(self.path)

    @cached_property
    def store(self):
        return SqliteDurable.at(self.path)

    def insert(self, name):
        """Writes a row of the application."""
        insert(self.connection, name)

    def arrive(self, name):
        """Writes through a store."""
        asyncio.run(self.store.arrive("w", name, 1))

    def fork(self):
        fork()

    def fork_while_reading(self):
        """It then has the lock of a read, even if it is lockless."""
        with closing(self.connection.execute("SELECT * FROM sqlite_master")):
            fork()

    def insert_until_next_order(self, prefix):
        """Returns the names of the rows that SQLite has acknowledged."""
        self.connection.execute("PRAGMA synchronous = OFF")
        names = []
        while not names or not self.pipe.poll():
            name = f"{prefix} {len(names)}"
            self.insert(name)
            names.append(name)
            time.sleep(0.0002)  # lets other writers in
        return names


class Child:
    """The parent's end of the pipe to a child."""

    def __init__(self, pipe):
        self._pipe = pipe

    def call(self, method, *arguments):
        """Calls a method of the child's `Writer`, and returns or raises what that does."""
        self.begin(method, *arguments)
        return self.result()

    def begin(self, method, *arguments):
        self._pipe.send((method, arguments))

    def result(self):
        assert self._pipe.poll(PATIENCE), "the child hangs"
        result = self._pipe.recv()
        if isinstance(result, Exception):
            raise result
        return result


def _serve(writer):
    while True:
        method, arguments = writer.pipe.recv()
        try:
            result = getattr(writer, method)(*arguments)
        except Exception as error:
            result = error
        writer.pipe.send(result)


@contextmanager
def forked(path, first=lambda writer: None):
    """Yields a `Child` that has called `first`, and kills it afterwards."""
    ours, theirs = multiprocessing.Pipe()
    if not (process := os.fork()):
        try:
            ours.close()
            writer = Writer(path, theirs)
            first(writer)
            theirs.send(None)
            _serve(writer)
        finally:
            os._exit(1)
    theirs.close()
    try:
        child = Child(ours)
        child.result()
        yield child
    finally:
        os.kill(process, signal.SIGKILL)
        os.waitpid(process, 0)
        ours.close()


@contextmanager
def lockless(path):
    """Yields a `Child` that has inherited a connection, which the parent has closed by then."""
    with closing(connect(path)) as own, forked(path) as child:
        own.close()
        yield child


def fork():
    """Forks a child that ends immediately."""
    if not (process := os.fork()):
        os._exit(0)
    os.waitpid(process, 0)


def rows(path):
    """Returns the names in `uploads`, of a file that has to be intact."""
    with closing(sqlite3.connect(path, timeout=PATIENCE)) as own:
        assert own.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return [name for (name,) in own.execute("SELECT name FROM uploads ORDER BY rowid")]


def is_locked(path):
    """Returns whether anybody has a lock on a file, to which this process has no connection."""
    with open(path, "r+b") as file:
        try:
            os.lockf(file.fileno(), os.F_TLOCK, 0)
        except BlockingIOError:
            return True
    return False


async def arrivals(path):
    """Returns the names that were written through a store."""
    async with SqliteDurable.at(path) as store:
        return list(await store.checkpointer.load("w"))


def run_program(program, *arguments):
    """Runs a program that may import this module, until it and its children have ended."""
    paths = [str(Path(__file__).parent), *filter(None, [os.environ.get("PYTHONPATH")])]
    ended = subprocess.run(
        [sys.executable, "-W", "ignore", "-c", program, *arguments],
        env={**os.environ, "PYTHONPATH": os.pathsep.join(paths)},
        capture_output=True,
        text=True,
        timeout=5 * PATIENCE,
    )
    assert ended.returncode == 0, ended.stderr
    return ended
