"""The CPU time of other processes, on Linux."""

import os
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple


class _Process(NamedTuple):
    parent: int
    seconds_of_ended_children: float


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process and its descendants, including those that have ended."""
    processes = _list_processes()
    family = [pid]
    seconds = 0.0
    while family:
        member = family.pop()
        family += [other for other, process in processes.items() if process.parent == member]
        with suppress(OSError):  # it has ended since
            seconds += time.clock_gettime(_cpu_clock(member))
            seconds += processes[member].seconds_of_ended_children
    return seconds


def _cpu_clock(pid: int) -> int:
    """Returns what `clock_getcpuclockid` would. The times in /proc count only whole 10 ms."""
    return (~pid << 3) | 2


def _list_processes() -> dict[int, _Process]:
    processes = dict[int, _Process]()
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended since
            fields = (folder / "stat").read_text().rpartition(")")[2].split()
            ticks = int(fields[13]) + int(fields[14])  # cutime and cstime
            processes[int(folder.name)] = _Process(int(fields[1]), ticks / os.sysconf("SC_CLK_TCK"))
    return processes
