"""On Linux, makes the supervisor inherit and reap the orphans of the worker processes.

Each worker process leaves at least a guard. The first process of a container may reap only its own
child, as `uv run` does, so the orphans would stay as zombies.
"""

import os
import sys
from collections.abc import Collection
from contextlib import suppress
from typing import Self

_PR_SET_CHILD_SUBREAPER = 36
_PR_GET_CHILD_SUBREAPER = 37


class Orphans:
    """A block in which this process inherits the orphans among its descendants."""

    def __init__(self) -> None:
        self._of_program: set[int] = set()
        self._was_subreaper = False

    def __enter__(self) -> Self:
        if sys.platform == "linux":
            self._of_program = set(list_children())
            self._was_subreaper = _set_subreaper(True)
        return self

    def __exit__(self, *raised: object) -> None:
        if sys.platform == "linux":
            self.reap(spared=())
            _set_subreaper(self._was_subreaper)

    def reap(self, spared: Collection[int]) -> None:
        """Reaps the ended children, except those in `spared` and the program's own subprocesses."""
        if sys.platform != "linux":
            return
        with suppress(ChildProcessError):
            while ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                # The supervisor reaps this one itself. Its SIGCHLD causes another call of `reap`.
                if ended.si_pid in spared:
                    return
                if not self._reap_if_orphan(ended.si_pid):
                    break
            else:
                return
            # `waitid` would keep returning the child that was not reaped, so check each child by
            # its id.
            for pid in list_children():
                if pid not in spared:
                    self._reap_if_orphan(pid)

    def outside(self, sessions: Collection[int]) -> list[int]:
        """Returns the orphans that are in none of these sessions, such as daemons."""
        found: list[int] = []
        for pid in set(list_children()) - self._of_program - set(sessions):
            with suppress(ProcessLookupError):
                if os.getsid(pid) not in (*sessions, os.getsid(0)):
                    found.append(pid)
        return found

    def _reap_if_orphan(self, pid: int) -> bool:
        """Reaps an ended child, or returns false if the program has started that child itself.

        A program that calls `run` may have subprocesses of its own, and needs their exit status.
        """
        with suppress(ChildProcessError, ProcessLookupError):  # another thread has reaped it
            # Worker processes have their own sessions, so a child in this session is the program's.
            is_of_program = pid in self._of_program or os.getsid(pid) == os.getsid(0)
            if is_of_program and os.getpid() != 1:
                return False
            os.waitpid(pid, os.WNOHANG)
        return True


def list_children() -> list[int]:
    """Returns the ids of this process's children.

    It scans /proc, because some kernels lack `/proc/self/task/*/children`.
    """
    with suppress(OSError):
        return list(filter(_is_child, map(int, filter(str.isdigit, os.listdir("/proc")))))
    return []


def _is_child(pid: int) -> bool:
    if sys.platform == "linux":
        with suppress(ChildProcessError):
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            return True
    return False


def _set_subreaper(is_subreaper: bool) -> bool:
    """Sets whether this process inherits its descendants' orphans, and returns the old setting.

    Where the setting is unavailable, orphans go to process 1.
    """
    with suppress(ImportError, OSError, AttributeError):
        import ctypes  # a Python may be built without it

        prctl = ctypes.CDLL(None).prctl
        former = ctypes.c_int()
        prctl(_PR_GET_CHILD_SUBREAPER, ctypes.byref(former))
        prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(is_subreaper))
        return bool(former.value)
    return False
