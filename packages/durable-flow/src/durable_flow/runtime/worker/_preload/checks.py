"""Refuses `--preload` if the import has left open something that forks cannot share."""

import gc
import os
import sys
import threading
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from durable_core.errors import Misconfigured
from durable_flow.runtime.events import log
from durable_flow.runtime.worker._preload.descriptors import (
    DESCRIPTORS,
    Connection,
    list_sqlite_files,
)
from durable_flow.runtime.worker._preload.heap import (
    find_instances,
    is_tied_to_process,
    name_holder,
    unfrozen,
)


def check_platform() -> None:
    """Raises `Misconfigured` except on Linux. On macOS, system libraries crash in a fork."""
    if sys.platform != "linux" or not DESCRIPTORS.is_dir():
        raise Misconfigured(
            "--preload can fork safely only on Linux, with /proc: run the command without it"
        )


@dataclass(frozen=True, slots=True)
class Unshareable:
    """A resource that the import has left open, and that forked processes cannot share.

    `is_object` recognizes its Python object, so that the error can name a variable that holds it.
    """

    name: str
    is_object: Callable[[object], bool]
    thread: threading.Thread | None = None  # the thread that is using the resource
    key: object = None  # identifies the same resource in a later listing

    def name_holder(self) -> str | None:
        """Names the variable that leads to the object, or else the thread."""
        variable = name_holder(self.is_object)
        if variable is None and self.thread is not None:
            return f"the thread {self.thread.name}"
        return variable


def list_unshareable() -> list[Unshareable]:
    """Returns the open databases and pools that cannot be made to work after a fork."""
    databases = _find_sqlite_databases()
    found = [(f"the SQLite database {path}", databases[path]) for path in sorted(databases)]
    # An open psycopg pool counts even before it has connected: its threads do the connecting, and
    # it cannot be opened a second time.
    pools = find_instances("psycopg_pool:ConnectionPool", "psycopg_pool:AsyncConnectionPool")
    found += [
        (f"the psycopg pool {pool.name!r} (pass open=False, and call open() before each use)", pool)
        for pool in pools
        if not pool.closed
    ]
    # A process pool has pipes even before its first use, on which one fork would get the results of
    # another.
    executors = find_instances("concurrent.futures.process:ProcessPoolExecutor")
    found += [("a ProcessPoolExecutor", one) for one in executors if not one._shutdown_thread]
    pools = [one for one in find_instances("multiprocessing.pool:Pool") if one._state == "RUN"]
    found += [(f"a multiprocessing {type(one).__name__}", one) for one in pools]
    return [Unshareable(name, partial(_is_same, one), key=(name, id(one))) for name, one in found]


def _is_same(held: object, candidate: object) -> bool:
    return held is not None and held is candidate


def _find_sqlite_databases() -> dict[str, object]:
    """Maps each open database's path to its connection, or `None` if another thread owns it."""
    databases = dict[str, object](dict.fromkeys(list_sqlite_files()))
    # Ask the connections too: a new database file is empty, so `list_sqlite_files` misses it.
    for connection in find_instances("sqlite3:Connection"):
        with suppress(Exception):  # the connection is closed, or belongs to another thread
            cursor = connection.cursor()
            cursor.row_factory = None
            for _, _, path in cursor.execute("PRAGMA database_list"):
                databases[os.fsdecode(path)] = connection
    databases.pop("", None)  # an in-memory database is fine: each process gets a copy
    return databases


def list_unaware(
    inherited: Collection[Connection], users: Mapping[int, threading.Thread], supervisor: int
) -> list[Unshareable]:
    """In a fork, returns the inherited connections whose owners will not notice the fork."""
    if not inherited:
        return []
    with unfrozen():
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
    return [
        Unshareable(
            f"a connection to {one.peer}",
            partial(_has_descriptor, one.descriptor),
            users.get(one.descriptor),
        )
        for one in unaware
        if one.is_open
    ]


def _has_descriptor(descriptor: int, candidate: object) -> bool:
    """Returns whether an object's `fileno` method returns this descriptor.

    Any class counts, because a driver that is written in C has no `socket` object.
    """
    with suppress(Exception):  # `fileno` raises if the object is closed
        fileno = getattr(type(candidate), "fileno", None)
        return fileno is not None and bool(fileno(candidate) == descriptor)
    return False


def refuse(found: Collection[Unshareable]) -> None:
    """Raises `Misconfigured` if any resource was found that forks cannot share."""
    if found:
        raise Misconfigured(
            f"--preload cannot fork, because importing the application {_explain(found)}"
        )


def warn_of_late(found: Collection[Unshareable]) -> None:
    """Warns of resources that the import's threads opened while the command waited for them.

    This is no error, because it may be that no job needs them.
    """
    if found:
        log.warning("with --preload, a thread of the import %s", _explain(found))


def _explain(found: Collection[Unshareable]) -> str:
    names = " and ".join(dict.fromkeys(one.name for one in found))
    holders = dict.fromkeys(filter(None, (one.name_holder() for one in found)))
    held = f". Held by {' and '.join(holders)}" if holders else ""
    return (
        f"leaves open {names}, which processes cannot share: open it at first use, close it at the "
        f"end of the import, or run the command without --preload{held}"
    )
