"""Warns of the import's subprocesses, whose pipes all forks share."""

import multiprocessing
import os
import stat
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from durable_flow.runtime.events import log
from durable_flow.runtime.worker._preload.descriptors import STANDARD_STREAMS
from durable_flow.runtime.worker._preload.heap import find_instances
from durable_flow.runtime.worker._processes.orphans import list_children


def list_piped_subprocesses() -> list[str]:
    """Describes each running subprocess with which this process talks."""
    piped = [pid for pid in list_children() if _has_piped_streams(pid) or _has_answer_pipe(pid)]
    names = _read_names(piped) | _find_of_multiprocessing()
    return [f"{name} (pid {pid})" for pid, name in sorted(names.items())]


def warn_of_subprocesses(described: Collection[str]) -> None:
    """Warns that the forks share the pipes to these subprocesses."""
    if described:
        log.warning(
            "with --preload, all processes share the pipes to the subprocesses that the import has "
            "started: %s. Jobs that use one may get each other's answers, or hang: start it at "
            "first use in a job, end it at the end of the import, or run the command without "
            "--preload",
            ", ".join(described),
        )


def _has_piped_streams(pid: int) -> bool:
    streams = _read_links(pid, (0, 1)) - _read_links(os.getpid(), STANDARD_STREAMS)
    if streams & _list_pipes(os.getpid(), stat.S_IRUSR | stat.S_IWUSR):
        return True
    # The two ends of a socket pair or of a terminal have different names.
    return any(one.startswith(("socket:", "/dev/pts/")) for one in streams)


def _has_answer_pipe(pid: int) -> bool:
    """Returns whether a subprocess can write to a pipe that this one reads, as with `pass_fds`."""
    if any(one.pid == pid for one in multiprocessing.active_children()):
        return False  # `multiprocessing` gives each child such a pipe, only to see it end
    return bool(_list_pipes(pid, stat.S_IWUSR) & _list_pipes(os.getpid(), stat.S_IRUSR))


def _list_pipes(pid: int, access: int) -> set[str]:
    """Returns the pipes that a process has open with this access, except its standard streams.

    The mode of a link in /proc is the access mode of its descriptor.
    """
    descriptors: set[int] = set()
    with suppress(OSError):  # the process has ended, or belongs to another user
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):  # the descriptor was just closed
                if link.lstat().st_mode & access:
                    descriptors.add(int(link.name))
    links = _read_links(pid, descriptors.difference(STANDARD_STREAMS))
    return {link for link in links if link.startswith("pipe:")}


def _read_names(pids: Iterable[int]) -> dict[int, str]:
    names: dict[int, str] = {}
    for pid in pids:
        with suppress(OSError):  # the process has ended
            names[pid] = Path(f"/proc/{pid}/comm").read_text(errors="replace").strip()
    return names


def _read_links(pid: int, descriptors: Iterable[int]) -> set[str]:
    links: set[str] = set()
    for descriptor in descriptors:
        with suppress(OSError):  # the descriptor is closed
            links.add(os.readlink(f"/proc/{pid}/fd/{descriptor}"))
    return links


def _find_of_multiprocessing() -> dict[int, str]:
    """Returns the names of the `multiprocessing` children that may send data to this process.

    A started `Process` drops its arguments, so any open `Pipe` or `Queue` may belong to any child.
    """
    names = {one.pid: one.name for one in multiprocessing.active_children() if one.pid}
    if not names:
        return {}
    handlers = find_instances("logging.handlers:QueueHandler")
    of_logs = [getattr(handler.queue, "_reader", None) for handler in handlers]
    ends = find_instances("multiprocessing.connection:Connection")
    may_answer = any(end.readable and not end.closed and end not in of_logs for end in ends)
    return names if may_answer else {}
