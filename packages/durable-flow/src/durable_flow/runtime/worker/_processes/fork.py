"""`--preload`: starts a worker process as a fork of the supervisor, which has the application."""

import atexit
import faulthandler
import logging
import multiprocessing.process
import os
import signal
import sys
import threading
import traceback
import warnings
import weakref
from collections.abc import Collection, Generator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, NoReturn, Protocol, Self  # noqa: TID251 # for names that typeshed lacks

from durable_flow.runtime.worker._shutdown.exit import flush_streams

# The program of the guard, which kills the worker's process group when the supervisor is gone (see
# `guard`). A forked guard would keep the application's memory, and look like the worker in `ps`.
_GUARD = "import posix\ntry: posix.closerange(1, 3); posix.read(0, 1)\nfinally: posix.kill(0, 9)"
_LOG_PATIENCE = 1.0  # seconds to wait before a fork for a log handler to finish writing


class Application(Protocol):
    """The application that the supervisor has imported, with its hooks around each fork."""

    def before_fork(self) -> None:
        """Prepares the application for a fork, in the supervisor."""
        ...

    def serve(self) -> None:
        """Runs the worker, in the fork."""
        ...

    def flush_files(self) -> None:
        """Writes what open files have buffered, at the end of the fork."""
        ...


class Fork:
    """A forked worker process, with the part of `Popen`'s interface that `Process` uses."""

    def __init__(self, pid: int, lifeline: int) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self.lifeline = lifeline  # a pipe: when it closes, the guard kills the process

    def poll(self) -> int | None:
        """Returns the exit status, or minus the signal, or `None` while the process runs."""
        self._reap(os.WNOHANG)
        return self.returncode

    def _reap(self, options: int) -> None:
        if self.returncode is not None:
            return
        try:
            pid, status = os.waitpid(self.pid, options)
        except ChildProcessError:  # a thread of the application has reaped it
            pid, status = self.pid, 0
        if pid:
            self.returncode = os.waitstatus_to_exitcode(status)

    def send_signal(self, number: int) -> None:
        """Signals the process, unless it has ended."""
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *raised: object) -> None:
        os.close(self.lifeline)
        self._reap(0)


class Template:
    """Forks worker processes, with the signal handlers that the application's import has set."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._handlers = {number: signal.getsignal(number) for number in signal.valid_signals()}
        self._mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())

    def fork(self, environment: Mapping[str, str], pipes: Collection[int]) -> Fork:
        """Starts a process, which closes the supervisor's `pipes`."""
        self._application.before_fork()
        flush_streams()
        lifeline_end, lifeline = os.pipe()
        # Until the fork has its own handlers, its signals would count as the supervisor's.
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            if (pid := _fork()) == 0:
                with _exiting(self._application):
                    for pipe in (*pipes, lifeline):
                        os.close(pipe)
                    self._become_worker(environment, lifeline_end)
        except OSError:
            os.close(lifeline)
            raise
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, self._mask)
            os.close(lifeline_end)
        return Fork(pid, lifeline)

    def _become_worker(self, environment: Mapping[str, str], lifeline: int) -> None:
        _disown_resources()
        os.setsid()
        _start_guard(lifeline)
        os.environ.update(environment)
        self._restore_signals()
        self._application.serve()

    def _restore_signals(self) -> None:
        signal.set_wakeup_fd(-1)
        for number, handler in self._handlers.items():
            if signal.getsignal(number) != handler:
                signal.signal(number, signal.SIG_DFL if handler is None else handler)
        # The handlers of `faulthandler` are in C, where `getsignal` does not see them.
        dumper: Any = faulthandler
        for number in (signal.SIGUSR1, signal.SIGUSR2):
            if dumper.unregister(number):
                dumper.register(number)
        signal.pthread_sigmask(signal.SIG_SETMASK, self._mask)


def _fork() -> int:
    supervisor = os.getpid()
    locks = _lock_log_handlers()
    try:
        with warnings.catch_warnings():
            # Python warns of a fork beside any thread. The first worker process warns only of the
            # threads that matter.
            warnings.filterwarnings("ignore", ".*multi-threaded", DeprecationWarning)
            # A fork lacks the watchdog thread of `faulthandler`, and would hang waiting for it when
            # it sets or cancels a timer.
            faulthandler.cancel_dump_traceback_later()
            return os.fork()
    finally:
        if os.getpid() == supervisor:  # in the fork, `logging` has reset the locks
            for lock in locks:
                lock.release()


def _lock_log_handlers() -> list[threading.RLock]:
    """Acquires the locks of all log handlers before a fork, and returns those that it got.

    A file that another thread, such as a `QueueListener`, is writing to would stay locked in the
    fork.
    """
    registry: Any = logging  # `logging` has no public list of its handlers
    handlers = [reference() for reference in list(registry._handlerList)]
    locks = [handler.lock for handler in handlers if handler and handler.lock]
    return [lock for lock in locks if lock.acquire(timeout=_LOG_PATIENCE)]


def _start_guard(lifeline: int) -> None:
    """Starts the process that kills this process group when the pipe `lifeline` closes.

    All signals are blocked at this point, and stay blocked in that process.
    """
    command = [sys.executable, "-I", "-S", "-c", _GUARD]
    as_input = (os.POSIX_SPAWN_DUP2, lifeline, 0)
    os.posix_spawn(sys.executable, command, os.environ, file_actions=[as_input])
    os.close(lifeline)
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)


def _disown_resources() -> None:
    """Keeps a fork from cleaning up the supervisor's resources when it exits.

    Otherwise the first fork to end would remove a `TemporaryDirectory`, or end a subprocess, that
    all of them use.
    """
    # The standard library has no public names for these.
    finalize: Any = weakref.finalize
    for finalizer in list(finalize._registry):
        finalizer.atexit = False
    processes: Any = multiprocessing.process
    processes._children.clear()
    if utilities := sys.modules.get("multiprocessing.util"):
        utilities._run_after_forkers()  # a `multiprocessing.Queue` gets a new thread


@contextmanager
def _exiting(application: Application) -> Generator[None]:
    """Exits the fork after the block, with the status and exit handlers of a normal program.

    It neither unwinds the stack inherited from the supervisor, nor tears down the modules.
    """
    status = 1
    try:
        yield
        status = 0
    except SystemExit as end:
        status = end.code if isinstance(end.code, int) else int(end.code is not None)
    except BaseException:
        traceback.print_exc()
    finally:
        _exit(application, status)


def _exit(application: Application, status: int) -> NoReturn:
    threads: Any = threading
    try:
        threads._shutdown()  # joins the non-daemon threads
        atexit._run_exitfuncs()  # pyright: ignore[reportPrivateUsage]
        application.flush_files()
        flush_streams()
    finally:
        os._exit(status)
