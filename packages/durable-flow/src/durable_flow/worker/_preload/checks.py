"""Refuses what a fork cannot use, and warns of the threads that a fork lacks."""

import gc
import os
import sys
import threading
from collections.abc import Collection, Generator
from contextlib import contextmanager, suppress

from durable_core.errors import Misconfigured
from durable_core.events import log
from durable_flow.worker._preload.descriptors import DESCRIPTORS, Connection, list_sqlite_files
from durable_flow.worker._preload.heap import find_instances, is_tied_to_process


def check_platform() -> None:
    """On macOS, system libraries crash in a fork. Raises: `Misconfigured`."""
    if sys.platform != "linux" or not DESCRIPTORS.is_dir():
        raise Misconfigured(
            "--preload can fork safely only on Linux, with /proc: run the command without it"
        )


def check_before_fork() -> None:
    """Refuses what no hook or client can mend after a fork. Raises: `Misconfigured`."""
    found = [f"the SQLite database {path}" for path in sorted(_list_sqlite_databases())]
    # It may not have connected yet. Its threads do that, and it cannot be opened a second time.
    pools = find_instances("psycopg_pool:ConnectionPool", "psycopg_pool:AsyncConnectionPool")
    found += [
        f"the psycopg pool {pool.name!r} (pass open=False, and call open() before each use)"
        for pool in pools
        if not pool.closed
    ]
    # Even before its first use it has pipes, on which a process would get the results of another.
    executors = find_instances("concurrent.futures.process:ProcessPoolExecutor")
    found += ["a ProcessPoolExecutor" for one in executors if not one._shutdown_thread]
    pools = find_instances("multiprocessing.pool:Pool")
    found += [f"a multiprocessing {type(one).__name__}" for one in pools if one._state == "RUN"]
    _refuse(found)


def _list_sqlite_databases() -> set[str]:
    paths = list_sqlite_files()
    for connection in find_instances("sqlite3:Connection"):  # a new file has no header yet
        with suppress(Exception):  # it is closed, or of another thread
            cursor = connection.cursor()
            cursor.row_factory = None
            paths.update(os.fsdecode(path) for _, _, path in cursor.execute("PRAGMA database_list"))
    return paths - {""}  # each process has its own copy of one in memory


def check_connections(inherited: Collection[Connection], supervisor: int) -> None:
    """In a fork, refuses the connections whose owners would use them. Raises: `Misconfigured`."""
    if not inherited:
        return
    with _unfrozen():
        sockets = {one.fileno(): one for one in find_instances("socket:socket")}
        unaware = [
            one
            for one in inherited
            if one.descriptor not in sockets
            or not is_tied_to_process(sockets[one.descriptor], supervisor)
        ]
        del sockets
        if unaware:
            gc.collect()  # a fork hook may have dropped the owner
    _refuse(sorted({f"a connection to {one.peer}" for one in unaware if one.is_open}))


def warn_of_lost_threads(threads: Collection[threading.Thread], supervisor: int) -> None:
    """In a fork, names the supervisor's threads that nothing starts again."""
    restarted = {thread.name for thread in threading.enumerate()}
    missing = [thread for thread in threads if thread.name not in restarted]
    with _unfrozen():
        lost = [thread.name for thread in missing if not is_tied_to_process(thread, supervisor)]
    if lost:
        log.warning(
            "with --preload, the threads that the import has started run only in the supervisor: "
            "%s. If each process needs one, start it in the function of --observer",
            ", ".join(lost),
        )


def _refuse(found: Collection[str]) -> None:
    if found:
        raise Misconfigured(
            f"--preload cannot fork, because importing the application leaves open "
            f"{' and '.join(found)}, which processes cannot share: open it at first use, close "
            "it at the end of the import, or run the command without --preload"
        )


@contextmanager
def _unfrozen() -> Generator[None]:
    """The functions of `gc` do not see frozen objects."""
    gc.unfreeze()
    try:
        yield
    finally:
        gc.freeze()
