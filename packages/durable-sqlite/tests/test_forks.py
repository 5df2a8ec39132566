"""A fork beside an open store: both sides go on writing, and neither loses a write. [ANY-FORK]"""

import asyncio
import multiprocessing
import os
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import timedelta

import pytest

from durable_sqlite import SqliteDurable, _forks

pytestmark = [
    pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork"),
    pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning"),
]

LONG = timedelta(hours=1)
PATIENCE = 60


@contextmanager
def forked(path, **options):
    """Yields a function that has a forked child write a record. It returns the error, or None."""

    async def write_each_key():
        async with SqliteDurable.at(path, **options) as store:
            while key := theirs.recv():
                await store.arrive("w", key, 1)
                theirs.send(None)

    def main():
        try:
            theirs.recv()  # it opens its store only for the first write
            asyncio.run(write_each_key())
        except sqlite3.Error as error:
            theirs.send(str(error))
        finally:
            os._exit(0)

    def write(key):
        if not written:
            ours.send("open")
        written.append(key)
        ours.send(key)
        assert ours.poll(PATIENCE)
        return ours.recv()

    written = []
    ours, theirs = multiprocessing.Pipe()
    with ours, theirs:
        # Not a `Process`: each start of one may reap the child of another thread.
        if not (child := os.fork()):
            main()
        try:
            yield write
        finally:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)


def fork():
    """Forks with Python's hooks."""
    subprocess.run(["true"], preexec_fn=os.setsid, check=True)


async def stored(path):
    async with SqliteDurable.at(path) as store:
        keys = list(await store.checkpointer.load("w"))
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    return keys


async def transact(store, function):
    holder = await store.checkpointer.claim("step", LONG, LONG)
    return await store.checkpointer.transact(holder, "key", function)


async def test_a_child_writes_on_after_its_parent_has_closed(path, durable):
    await durable.arrive("w", "parent", 1)
    with forked(path) as write:
        assert write("before") is None
        await durable.arrive("w", "between", 1)
        await durable.aclose()
        assert write("after") is None
    assert await stored(path) == ["parent", "before", "between", "after"]


async def test_a_child_opens_its_store_after_its_parent_has_closed(path, durable, other):
    await durable.arrive("w", "one", 1)
    await other.arrive("w", "other", 1)
    with forked(path) as write:
        await durable.aclose()
        await other.aclose()
        assert write("first") is None
        await stored(path)  # which would delete the log of a process without locks
        assert write("second") is None
    assert await stored(path) == ["one", "other", "first", "second"]


async def test_a_claim_and_a_wait_outlast_a_fork(path, durable, other):
    holder = await durable.checkpointer.claim("held", LONG, LONG)
    waiting = asyncio.create_task(durable.begin(LONG, LONG))
    await durable.checkpointer.connection.flush()
    with forked(path) as write:
        assert write("input") is None
        (turn,) = await waiting
    assert turn.holder.workflow == "w"
    assert await other.checkpointer.claim("held", LONG, LONG) is None
    assert (await durable.checkpointer.record(holder, "key", 1)).first


async def test_a_fork_waits_for_the_write_in_flight(path, durable, monkeypatch):
    monkeypatch.setattr(_forks, "_FOR_STEP", PATIENCE)
    has_begun = threading.Event()

    def write_until_the_fork(cursor):
        has_begun.set()
        deadline = time.monotonic() + PATIENCE
        while not _forks._forks and time.monotonic() < deadline:
            time.sleep(0.001)

    step = asyncio.create_task(transact(durable, write_until_the_fork))
    await asyncio.to_thread(has_begun.wait, PATIENCE)
    with forked(path) as write:
        assert write("child") is None
    await step


async def test_a_fork_waits_longer_for_a_call_that_is_no_step(path, durable, monkeypatch):
    monkeypatch.setattr(_forks, "_FOR_STEP", 0)
    has_begun = threading.Event()

    def write_slowly(tx):
        has_begun.set()
        time.sleep(0.2)

    call = asyncio.create_task(durable.checkpointer.connection.write(write_slowly))
    await asyncio.to_thread(has_begun.wait, PATIENCE)
    with forked(path) as write:
        assert write("child") is None
    await call


@pytest.mark.slow
async def test_forks_from_several_threads_beside_a_busy_store(path, durable):
    def fork_and_write(number):
        with forked(path, busy_timeout=timedelta(seconds=PATIENCE)) as write:
            return write(f"child {number}")

    with ThreadPoolExecutor(3) as pool:
        forks = [pool.submit(fork_and_write, number) for number in range(30)]
        count = 0
        while not all(one.done() for one in forks):
            count += 1
            await durable.arrive("w", f"parent {count}", 1)
            await durable.checkpointer.load("other")
    assert [one.result() for one in forks] == [None] * 30
    assert len(await stored(path)) == count + 30


async def test_a_fork_does_not_wait_for_a_write_that_waits_for_its_thread(path, durable):
    await durable.arrive("w", "before", 1)
    with closing(sqlite3.connect(path, isolation_level=None)) as own:
        own.execute("BEGIN IMMEDIATE")
        waiting = asyncio.create_task(durable.arrive("w", "after", 1))
        await asyncio.sleep(0.05)
        fork()
        own.execute("COMMIT")
    assert (await waiting).first


async def test_a_transactional_step_may_fork_and_wait_for_a_fork(durable, monkeypatch):
    monkeypatch.setattr(_forks, "_FOR_STEP", 0.05)
    monkeypatch.setattr(_forks, "_FOR_CALL", 10 * PATIENCE)

    def convert(cursor):
        fork()
        with ThreadPoolExecutor(1) as pool:
            pool.submit(fork).result(PATIENCE)
        return "converted"

    assert await transact(durable, convert) == "converted"


async def test_a_child_of_a_transactional_step_is_told_why_it_cannot_write(path, durable):
    def write_in_a_child(cursor):
        with forked(path, busy_timeout=timedelta(milliseconds=10)) as write:
            return write("child")

    assert "forked during a write" in await transact(durable, write_in_a_child)
    assert await stored(path) == []


async def test_the_parent_keeps_the_log_for_a_child_without_locks(path, durable):
    """The child has none, because it has inherited a connection of the application."""
    own = sqlite3.connect(path)
    own.execute("CREATE TABLE uploads (name)")
    with forked(path) as write:
        assert write("first") is None
        own.close()
        assert write("second") is None
        await durable.aclose()
        assert "was forked while a connection" in write("third")
    assert await stored(path) == ["first", "second"]


@pytest.mark.slow
async def test_a_spawned_child_keeps_its_log_beside_a_connection_of_its_parent(path, durable):
    spawn = multiprocessing.get_context("spawn")
    write = "import asyncio, builtins; asyncio.run(builtins.store.arrive('w', {!r}, 1))".format
    opening = (
        f"import builtins, durable_sqlite; builtins.store = durable_sqlite.open({str(path)!r})"
    )
    with ProcessPoolExecutor(1, mp_context=spawn) as pool:
        with closing(sqlite3.connect(path)) as own:
            own.execute("CREATE TABLE uploads (name)")
            pool.submit(exec, opening).result(PATIENCE)
            pool.submit(exec, write("before")).result(PATIENCE)
        await durable.aclose()
        pool.submit(exec, write("after")).result(PATIENCE)
    assert await stored(path) == ["before", "after"]


@pytest.mark.parametrize("has_new_log", [False, True])
async def test_a_child_with_an_inherited_log_that_is_gone_opens_no_store(path, has_new_log):
    if has_new_log and sys.platform != "linux":
        pytest.skip("the store needs Linux's /proc to tell an inherited index from a new one")
    await stored(path)
    own = sqlite3.connect(path)
    own.execute("CREATE TABLE uploads (name)")
    with forked(path) as write:
        own.close()
        async with SqliteDurable.at(path) as store:
            await store.arrive("w", "parent", 1)
            if not has_new_log:
                await store.aclose()
            assert "removed or replaced" in write("child")
    assert await stored(path) == ["parent"]


async def test_a_store_that_was_never_used_works_in_the_child(path):
    """As one in a module that a server imports before it forks."""
    store = SqliteDurable.at(path)

    def write():
        asyncio.run(store.arrive("w", "child", 1))

    child = multiprocessing.get_context("fork").Process(target=write)
    child.start()
    await asyncio.to_thread(child.join, PATIENCE)
    assert child.exitcode == 0
    assert await stored(path) == ["child"]


async def test_a_lost_log_stays_an_error_across_a_fork(path, durable):
    await durable.arrive("w", "before", 1)
    os.unlink(f"{path}-wal")
    os.unlink(f"{path}-shm")
    with forked(path) as write:
        assert write("child") is None
    with pytest.raises(sqlite3.OperationalError, match="removed or replaced"):
        await durable.arrive("w", "after", 1)
    assert await stored(path) == ["before", "child"]


INTERRUPTED = """
import asyncio, os, signal, sys, threading, time
from durable_sqlite import SqliteDurable, _forks

signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
store, has_begun = SqliteDurable.at(sys.argv[1]), threading.Event()

def interrupt_the_fork(tx):
    has_begun.set()
    while not _forks._forks:
        time.sleep(0.001)
    time.sleep(0.2)
    signal.pthread_kill(threading.main_thread().ident, signal.Signals[sys.argv[2]])
    time.sleep(0.2)

write = store.checkpointer.connection.write(interrupt_the_fork)
threading.Thread(target=asyncio.run, args=(write,)).start()
has_begun.wait()
try:
    if not os.fork():
        asyncio.run(SqliteDurable.at(sys.argv[1]).arrive("w", "child", 1))
        os._exit(0)
    time.sleep(600)
except BaseException as error:
    print(type(error).__name__, os.wait()[1])
"""

UNPRIVILEGED = """
import asyncio, os, tempfile
from durable_sqlite import SqliteDurable

with tempfile.TemporaryDirectory() as folder:
    os.chmod(folder, 0o755)
    store = SqliteDurable.at(folder + "/shop.db")
    asyncio.run(store.arrive("w", "as root", 1))
    os.seteuid(65534)
    if not os.fork():
        os._exit(0)
    print(asyncio.run(store.arrive("w", "as nobody", 1)).first)
    os.seteuid(0)
"""


def output_of(program, *arguments):
    command = [sys.executable, "-W", "ignore", "-c", program, *arguments]
    return subprocess.check_output(command, text=True, timeout=PATIENCE).strip()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "raised"), [("SIGINT", "KeyboardInterrupt"), ("SIGTERM", "SystemExit")]
)
def test_a_signal_while_a_fork_waits_is_not_lost(path, name, raised):
    assert output_of(INTERRUPTED, path, name) == f"{raised} 0"


def test_twin_a_process_that_has_dropped_its_privileges_writes_on_after_a_fork():
    if os.geteuid():
        pytest.skip("only root can change its user")
    assert output_of(UNPRIVILEGED) == "True"


DAEMON = """
import asyncio, os, sys
from durable_sqlite import SqliteDurable

kept = SqliteDurable.at(sys.argv[1])
asyncio.run(kept.arrive("w", "parent", 1))
for _ in range(2):
    if os.fork():
        os._exit(0)
os.chdir("/")
store = SqliteDurable.at(sys.argv[1])
for line in sys.stdin:
    asyncio.run(store.arrive("w", line.strip(), 1))
    print("written", flush=True)
"""


async def test_a_daemon_keeps_its_writes(path):
    command = [sys.executable, "-W", "ignore", "-c", DAEMON, path]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, text=True, **pipes) as daemon:  # noqa: ASYNC220
        keys = ["parent"]
        for key in "first", "second":
            print(key, file=daemon.stdin, flush=True)
            assert daemon.stdout.readline() == "written\n"
            keys.append(key)
            assert await stored(path) == keys
