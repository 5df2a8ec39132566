"""Kills the process group of a worker process."""

import os
import signal
from contextlib import suppress
from pathlib import Path

_PROCESSES = Path("/proc")
_TRACKER = b"from multiprocessing.resource_tracker import main"
_MOST_ROUNDS = 20  # a group whose members fork faster than they are killed loses its tracker too


def kill_group(group: int) -> None:
    """Kills all processes of a group but the resource tracker of `multiprocessing`.

    The tracker ends by itself after the others, and first removes their shared memory and
    semaphores. Only Linux lists the members of a group.

    It never stops the group first: if the caller then died, the guard would be stopped too, and
    the group would stay forever.
    """
    if not _kill_all_but_trackers(group):
        # macOS refuses a group that has only zombies.
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(group, signal.SIGKILL)


def _kill_all_but_trackers(group: int) -> bool:
    """Kills one member after another, and returns whether it has spared a tracker and no other."""
    killed: set[int] = set()
    for _ in range(_MOST_ROUNDS):  # a member may have forked since the last list
        members = _list_members(group) - killed
        trackers = set(filter(_is_tracker, members))
        if not trackers:
            return False
        if members == trackers:
            return True
        # The worker first, and then the youngest. So the guard, which is the worker's first fork,
        # is still there to kill the rest if the caller dies meanwhile.
        for pid in sorted(members - trackers, key=lambda pid: (pid != group, -pid)):
            with suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)
            killed.add(pid)
    return False


def _list_members(group: int) -> set[int]:
    members: set[int] = set()
    with suppress(OSError):
        # In a PID namespace without its own `/proc`, the numbers there are those of another one.
        if (_PROCESSES / "self").readlink().name != str(os.getpid()):
            return members
        for pid in map(int, filter(str.isdigit, os.listdir(_PROCESSES))):
            with suppress(OSError):
                if os.getpgid(pid) == group:
                    members.add(pid)
    return members


def _is_tracker(pid: int) -> bool:
    try:
        return _TRACKER in (_PROCESSES / str(pid) / "cmdline").read_bytes()
    except OSError:
        return False
