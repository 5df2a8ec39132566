"""Warns of the supervisor's threads, which a fork lacks."""

import os
import socket
import threading
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from durable_flow.runtime._introspection.threads import values_on_stack
from durable_flow.runtime.events import log
from durable_flow.runtime.worker._health.server import THREAD_NAME as PROBE_THREAD
from durable_flow.runtime.worker._preload.heap import attributes_of, is_tied_to_process, unfrozen

_FLAGS = 6  # the index of the flags in /proc's `stat`, counted after the thread's name
_PF_EXITING = 4


def list_threads() -> list[threading.Thread]:
    """Returns all threads but the one of `--health`, which is not the application's."""
    return [one for one in threading.enumerate() if one.name != PROBE_THREAD]


def package_of(thread: threading.Thread) -> str:
    """Returns the top-level package of a thread's target."""
    module: str = getattr(getattr(thread, "_target", None), "__module__", None) or ""
    return module.partition(".")[0]


def warn_of_lost_threads(threads: Collection[threading.Thread], supervisor: int) -> None:
    """In a fork, names the supervisor's threads that nothing starts again."""
    restarted = {thread.name for thread in threading.enumerate()}
    missing = [thread for thread in threads if thread.name not in restarted]
    with unfrozen():
        lost = [thread.name for thread in missing if not is_tied_to_process(thread, supervisor)]
    if lost:
        log.warning(
            "with --preload, the threads that the import has started run only in the supervisor: "
            "%s. A job that waits for one, as for the thread of a pool, will hang. If each process "
            "needs one, start it in the function of --observer",
            ", ".join(lost),
        )


def find_busy_sockets() -> dict[int, threading.Thread]:
    """Returns the descriptors of the sockets that other threads are using, each with its thread."""
    busy: dict[int, threading.Thread] = {}
    for thread in list_threads():
        if thread is not threading.current_thread():
            busy |= dict.fromkeys(_list_sockets_on_stack(thread), thread)
    return busy


def _list_sockets_on_stack(thread: threading.Thread) -> list[int]:
    values: list[object] = []
    for local in values_on_stack(thread):
        values += [local, *attributes_of(local).values()]
    # Filter by `type` first, because `isinstance` would evaluate a lazy proxy.
    sockets = [one for one in values if issubclass(type(one), socket.SocketType)]
    return [one.fileno() for one in sockets if isinstance(one, socket.SocketType)]


def list_replaced_threads() -> list[threading.Thread]:
    """Returns the threads whose library starts another in a fork, with other connections.

    Call it in the supervisor: in a fork, a hook may already have detached a thread from its owner.
    """
    others = [one for one in list_threads() if one is not threading.current_thread()]
    return [one for one in others if package_of(one) == "sentry_sdk" or _has_aware_owner(one)]


def _has_aware_owner(thread: threading.Thread) -> bool:
    # The object whose method the thread runs may refer to the thread only weakly.
    runner = getattr(getattr(thread, "_target", None), "__self__", None)
    return runner is not None and is_tied_to_process(runner, os.getpid(), package_of(thread))


def list_native_threads() -> set[int]:
    """Returns the ids of this process's threads that Python has not started."""
    every = set(map(int, os.listdir("/proc/self/task")))
    return every.difference([os.getpid()], (one.native_id for one in threading.enumerate()))


def warn_of_native_threads(native: Collection[int], supervisor: int) -> None:
    """In a fork, warns of the native threads that run on only in the supervisor.

    A library that is prepared for a fork ends its threads first, or starts others in the fork.
    """
    restarted = _read_names(os.getpid(), list_native_threads())
    missing = _read_names(supervisor, native) - restarted
    # A memory allocator works without its thread.
    if lost := sorted(name for name in missing if "malloc" not in name):
        log.warning(
            "with --preload, the native threads that the import has started run only in the "
            "supervisor: %s. A job that uses their library may hang: move the first use of that "
            "library, such as a query or a fit, out of the import, or run the command without "
            "--preload",
            ", ".join(lost),
        )


def _read_names(pid: int, threads: Collection[int]) -> set[str]:
    names: set[str] = set()
    for thread in threads:
        with suppress(OSError):  # the thread has ended
            status = Path(f"/proc/{pid}/task/{thread}/stat").read_text(errors="replace")
            name, _, fields = status.partition("(")[2].rpartition(")")
            if not int(fields.split()[_FLAGS]) & _PF_EXITING:
                names.add(name)
    return names
