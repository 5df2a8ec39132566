"""Prepares the application that the supervisor has imported for each fork, and runs it there."""

import atexit
import gc
import os
import threading
from collections.abc import Callable, Mapping

from durable_flow.runtime.worker._preload import background, checks, subprocesses, threads
from durable_flow.runtime.worker._preload.descriptors import (
    Connection,
    list_appended_files,
    list_connections,
    reopen_files_for_reading,
)
from durable_flow.runtime.worker._preload.exit_handlers import ExitHandlers
from durable_flow.runtime.worker._preload.libraries import Libraries
from durable_flow.runtime.worker._preload.rotation import UnsharedRotations, share_rotations
from durable_flow.runtime.worker._processes.child import Child
from durable_flow.runtime.worker._processes.limits import Limits


class PreloadedApplication:
    """Implements `_processes.fork.Application`, where the methods are documented.

    Args:
        run_worker: Runs the worker, in a fork.
        close_own_connections: Closes the connections of the application's framework, if it has one.
        limits: The limits of each worker process.
        atexit_in_supervisor: Whether the import's exit handlers run only in the supervisor.

    Raises:
        Misconfigured: The application cannot be forked.
    """

    def __init__(
        self,
        run_worker: Callable[[Child], None],
        close_own_connections: Callable[[], None] | None,
        limits: Limits,
        *,
        atexit_in_supervisor: bool,
    ) -> None:
        self._run_worker = run_worker
        self._close_own_connections = close_own_connections
        self._limits = limits
        self._supervisor = os.getpid()
        self._connections: list[Connection] = []
        self._threads: list[threading.Thread] = []
        self._native_threads: set[int] = set()
        self._busy_sockets: dict[int, threading.Thread] = {}
        self._atexit_in_supervisor = atexit_in_supervisor
        gc.unfreeze()  # the application may have frozen objects, which `gc` would not list
        self._wait = background.wait_for_threads()
        self._libraries = Libraries()
        self._close_connections()
        gc.collect()  # closes the connections that nothing refers to
        self._unshareable = checks.list_unshareable()
        checks.refuse([one for one in self._unshareable if not self._wait.is_late(one.key)])
        self._subprocesses = subprocesses.list_piped_subprocesses()
        self._replaced_threads = threads.list_replaced_threads()
        self._rotations = share_rotations()
        self._appended_files = list_appended_files()
        self._unshared_rotations = UnsharedRotations(self._appended_files)
        self._exit_handlers = ExitHandlers()
        if atexit_in_supervisor:
            self._exit_handlers.keep_arguments()
        # Without this, a garbage collection in a fork would write to each object, and so copy each
        # memory page.
        gc.freeze()

    def before_fork(self) -> None:
        self._unshared_rotations.warn_of_rotated()
        self._busy_sockets = threads.find_busy_sockets()
        self._close_connections()  # again, because the supervisor's log may have used them
        self._connections = list_connections()
        self._threads = [
            one
            for one in threads.list_threads()
            if one not in self._replaced_threads and not self._libraries.is_renewed(one)
        ]
        self._native_threads = threads.list_native_threads()

    def _close_connections(self) -> None:
        if self._close_own_connections is not None:
            self._close_own_connections()
        self._libraries.prepare_for_fork()

    def serve(self) -> None:
        # The application's fork hooks have run, and may have closed some connections and opened
        # others.
        inherited = {one.status.st_ino: one.cut() for one in self._connections if one.is_open}
        child = Child.take(self._limits, is_fork=True)
        with child.reporting_errors():
            if self._atexit_in_supervisor:
                self._exit_handlers.leave_to_supervisor()
                atexit.register(self._libraries.flush_reports, self._exit_handlers.has_method_of)
            self._reopen_files()
            self._libraries.renew_in_fork()
            if child.is_first:
                self._check_connections(inherited)
                self._warn()
            self._run_worker(child)

    def _reopen_files(self) -> None:
        reopen_files_for_reading()
        # Update the log handlers before the files are reopened, or a handler would not notice that
        # its file was rotated.
        for rotation in self._rotations:
            rotation.follow()
        for file in self._appended_files:
            file.reopen_if_rotated()

    def _check_connections(self, by_inode: Mapping[int, Connection]) -> None:
        of_import: list[Connection] = []
        of_threads: list[Connection] = []
        for inode, connection in by_inode.items():
            user = self._busy_sockets.get(connection.descriptor)
            if user not in self._replaced_threads:
                (of_threads if self._wait.is_late(inode) else of_import).append(connection)
        checks.refuse(checks.list_unaware(of_import, self._busy_sockets, self._supervisor))
        late = checks.list_unaware(of_threads, self._busy_sockets, self._supervisor)
        checks.warn_of_late(self._unshareable + late)

    def _warn(self) -> None:
        threads.warn_of_lost_threads(self._threads, self._supervisor)
        threads.warn_of_native_threads(self._native_threads, self._supervisor)
        subprocesses.warn_of_subprocesses(self._subprocesses)
        background.warn_of_futures(self._wait.unfinished)
        if not self._atexit_in_supervisor:
            self._exit_handlers.log_unknown()

    def flush_files(self) -> None:
        self._libraries.flush_files()
