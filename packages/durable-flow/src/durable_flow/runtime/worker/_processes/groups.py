"""Kills the process group of a worker process."""

import os
import signal
from contextlib import suppress
from pathlib import Path

_PROCESSES = Path("/proc")
_TRACKER = b"from multiprocessing.resource_tracker import main"


def kill_group(group: int) -> None:
    """Kills all processes of a group but the resource tracker of `multiprocessing`.

    The tracker ends by itself after the others, and first removes their shared memory and
    semaphores. Only Linux lists the members of a group.
    """
    # macOS refuses a group that has only zombies.
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(group, signal.SIGSTOP)  # so that no member forks meanwhile
        members = _list_members(group)
        trackers = set(filter(_is_tracker, members))
        if not trackers:
            os.killpg(group, signal.SIGKILL)
            return
        for pid in members - trackers:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)
        os.killpg(group, signal.SIGCONT)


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
