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

# What `guard` leaves behind. A fork would keep the memory, and look like the worker in `ps`.
_GUARD = "import posix\ntry: posix.closerange(1, 3); posix.read(0, 1)\nfinally: posix.kill(0, 9)"
_LOG_PATIENCE = 1.0  # seconds for a handler to finish a record


class Application(Protocol):
    """What the supervisor has imported."""

    def before_fork(self) -> None:
        """Prepares the supervisor."""
        ...

    def serve(self) -> None:
        """Runs the worker, in the fork."""
        ...

    def flush_files(self) -> None:
        """Writes what open files have buffered, at the end of the fork."""
        ...


class Fork:
    """What `Process` uses of a `Popen`."""

    def __init__(self, pid: int, lifeline: int) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self.lifeline = lifeline  # the guard waits for its end

    def poll(self) -> int | None:
        """Returns the exit status, or minus a signal, after the end."""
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
    """This process as it is after the import, before it becomes the supervisor."""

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
        dumper: Any = faulthandler  # its handlers are in C, where `getsignal` does not see them
        for number in (signal.SIGUSR1, signal.SIGUSR2):
            if dumper.unregister(number):
                dumper.register(number)
        signal.pthread_sigmask(signal.SIG_SETMASK, self._mask)


def _fork() -> int:
    supervisor = os.getpid()
    locks = _lock_log_handlers()
    try:
        with warnings.catch_warnings():
            # Python warns of any thread. The first process names those that matter.
            warnings.filterwarnings("ignore", ".*multi-threaded", DeprecationWarning)
            # A fork lacks the watchdog's thread, and would wait for it to set or cancel a timer.
            faulthandler.cancel_dump_traceback_later()
            return os.fork()
    finally:
        if os.getpid() == supervisor:  # in the fork, `logging` has reset them
            for lock in locks:
                lock.release()


def _lock_log_handlers() -> list[threading.RLock]:
    """A file that another thread is writing to, as a `QueueListener` does, would stay locked."""
    registry: Any = logging  # it has no public list of its handlers
    handlers = [reference() for reference in list(registry._handlerList)]
    locks = [handler.lock for handler in handlers if handler and handler.lock]
    return [lock for lock in locks if lock.acquire(timeout=_LOG_PATIENCE)]


def _start_guard(lifeline: int) -> None:
    """The guard keeps all signals blocked, as they are now."""
    command = [sys.executable, "-I", "-S", "-c", _GUARD]
    as_input = (os.POSIX_SPAWN_DUP2, lifeline, 0)
    os.posix_spawn(sys.executable, command, os.environ, file_actions=[as_input])
    os.close(lifeline)
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)


def _disown_resources() -> None:
    """Or the first fork to end would remove a `TemporaryDirectory`, or end a process, of all."""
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
    """Ends as a program does, but spares the supervisor's stack and the teardown of all modules."""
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
        threads._shutdown()  # waits for those that are no daemons
        atexit._run_exitfuncs()  # pyright: ignore[reportPrivateUsage]
        application.flush_files()
        flush_streams()
    finally:
        os._exit(status)
