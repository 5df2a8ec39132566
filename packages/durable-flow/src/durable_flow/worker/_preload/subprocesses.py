"""Warns of the import's subprocesses, whose pipes all forks share."""

import multiprocessing
import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from durable_core.events import log
from durable_flow.worker._preload.descriptors import DESCRIPTORS, STANDARD_STREAMS
from durable_flow.worker._preload.heap import find_instances
from durable_flow.worker._processes.orphans import list_children


def list_piped_subprocesses() -> list[str]:
    """Describes each running subprocess with which this process talks."""
    names = _find_by_standard_streams() | _find_of_multiprocessing()
    return [f"{name} (pid {pid})" for pid, name in sorted(names.items())]


def warn_of_subprocesses(described: Collection[str]) -> None:
    """Says what follows from the result of `list_piped_subprocesses`."""
    if described:
        log.warning(
            "with --preload, all processes share the pipes to the subprocesses that the import has "
            "started: %s. Jobs that use one may get each other's answers, or hang: start it at "
            "first use in a job, end it at the end of the import, or run the command without "
            "--preload",
            ", ".join(described),
        )


def _find_by_standard_streams() -> dict[int, str]:
    ours = _read_links(os.getpid(), map(int, os.listdir(DESCRIPTORS)))
    pipes = {link for link in ours if link.startswith("pipe:")}
    inherited = _read_links(os.getpid(), STANDARD_STREAMS)
    names: dict[int, str] = {}
    for pid in list_children():
        streams = _read_links(pid, (0, 1)) - inherited
        # The two ends of a socket pair or of a terminal have different names.
        if streams & pipes or any(one.startswith(("socket:", "/dev/pts/")) for one in streams):
            with suppress(OSError):  # it has ended
                names[pid] = Path(f"/proc/{pid}/comm").read_text(errors="replace").strip()
    return names


def _read_links(pid: int, descriptors: Iterable[int]) -> set[str]:
    links: set[str] = set()
    for descriptor in descriptors:
        with suppress(OSError):  # it is closed
            links.add(os.readlink(f"/proc/{pid}/fd/{descriptor}"))
    return links


def _find_of_multiprocessing() -> dict[int, str]:
    """A started process forgets its arguments, so any `Pipe` or `Queue` may carry its answers."""
    names = {one.pid: one.name for one in multiprocessing.active_children() if one.pid}
    if not names:
        return {}
    handlers = find_instances("logging.handlers:QueueHandler")
    of_logs = [getattr(handler.queue, "_reader", None) for handler in handlers]
    ends = find_instances("multiprocessing.connection:Connection")
    may_answer = any(end.readable and not end.closed and end not in of_logs for end in ends)
    return names if may_answer else {}
