"""Which signals ask a worker process to shut down, and their effect before the worker runs."""

import os
import signal
import sys
import threading
from types import FrameType

from durable_flow.runtime.worker._shutdown.exit import exit_now


def stop_signals() -> list[signal.Signals]:
    """Returns SIGTERM and SIGINT, and SIGHUP if that would otherwise kill this process.

    systemd with `SendSIGHUP=yes` sends SIGHUP to every process right after SIGTERM. Under `nohup`,
    or with a handler of the application, SIGHUP keeps that meaning.
    """
    numbers = [signal.SIGTERM, signal.SIGINT]
    if sys.platform != "win32" and signal.getsignal(signal.SIGHUP) in (signal.SIG_DFL, _exit):
        numbers.append(signal.SIGHUP)
    return numbers


def end_at_early_signal() -> None:
    """Lets the signals to stop end a container's first process, as they end any other.

    Linux drops a signal for which process 1 has no handler, and a container sends only one.
    """
    if os.getpid() != 1 or threading.current_thread() is not threading.main_thread():
        return
    for number in stop_signals():
        if signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, _exit)


def _exit(number: int, frame: FrameType | None) -> None:
    if os.getpid() == 1:
        exit_now(128 + number)  # not `SystemExit`, which an import of the application may catch
    signal.signal(number, signal.SIG_DFL)  # a fork of process 1 gets the default action
    signal.raise_signal(number)
