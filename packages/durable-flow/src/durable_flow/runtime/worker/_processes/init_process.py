"""Leaves the duties of a container's first process to a parent that does nothing else.

Process 1 inherits every orphan, and has to reap it. A worker cannot: it would take the exit status
of a step's own subprocess too. So the worker goes on in a child, and process 1 reaps, passes on
signals, and ends with the worker's status.

This module is also a script, which runs its arguments as that child. It imports only the standard
library.
"""

import os
import signal
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from typing import NoReturn

_SI_KERNEL = 0x80  # the `si_code` of a signal that a terminal has sent


def has_orphans_to_reap() -> bool:
    """Returns whether this is process 1. The kernel reaps for one that ignores SIGCHLD."""
    if sys.platform != "linux" or os.getpid() != 1:
        return False
    return signal.getsignal(signal.SIGCHLD) != signal.SIG_IGN


def can_fork() -> bool:
    """Returns whether a fork loses nothing: this process has no other thread and no subprocess."""
    if threading.active_count() > 1:
        return False
    with suppress(OSError):  # /proc also lists threads that Python did not start
        if len(os.listdir("/proc/self/task")) > 1:
            return False
    if sys.platform == "linux":
        with suppress(ChildProcessError):
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            return False
    return True


def continue_in_child() -> None:
    """Forks, and returns only in the child."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    if worker := os.fork():
        _act_as_init(worker)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def can_restart() -> bool:
    """Returns whether this module can run as a script, which it cannot from a zip file."""
    return os.path.isfile(__file__)


def restart_in_child(command: Sequence[str]) -> NoReturn:
    """Replaces this program, with its threads, by a minimal init that runs the command."""
    # Block all signals, since Linux drops those for which process 1 has no handler.
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    os.execv(sys.executable, [sys.executable, "-I", "-S", __file__, *command])


def _act_as_init(worker: int) -> NoReturn:
    """Forwards signals and reaps orphans until the worker has ended. All signals are blocked."""
    if sys.platform != "linux":
        raise NotImplementedError
    while True:
        received = signal.sigwaitinfo(signal.valid_signals())
        is_key = received.si_signo in (signal.SIGINT, signal.SIGQUIT)
        if received.si_signo == signal.SIGCHLD:
            _reap(worker)
        # A terminal sends Ctrl+C and Ctrl+\ to the worker too, so those are not forwarded.
        elif not (is_key and received.si_code == _SI_KERNEL):
            os.kill(worker, received.si_signo)


def _reap(worker: int) -> None:
    """Reaps the ended children, and exits if the worker is among them.

    It exits with `os._exit`, because the exit handlers and buffers belong to the worker.
    """
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == 0:
            return
        if pid == worker:
            code = os.waitstatus_to_exitcode(status)
            os._exit(code if code >= 0 else 128 - code)  # for a signal, as a shell does


if __name__ == "__main__":
    continue_in_child()
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    os.execv(sys.argv[1], sys.argv[1:])
