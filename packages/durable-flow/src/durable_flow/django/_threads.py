"""Makes steps treat Django's connections as requests do."""

import sys
from collections.abc import Callable, Generator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import ParamSpec, TypeVar

from django.db import connections, reset_queries

from durable_core.execution import step_executor

P = ParamSpec("P")
T = TypeVar("T")


@contextmanager
def worker_context() -> Generator[None]:
    """Makes the workers that begin in the block renew Django's connections around each step.

    Without it a connection that a database restart has broken stays in its thread. `manage.py
    durable_worker` does this itself.

    Example:
        ```python
        with worker_context():
            await Worker(store).run([order])
        ```
    """
    # The worker limits its steps, and a pool starts a thread only when none is idle.
    with _StepThreads(sys.maxsize, "durable step") as threads, step_executor(threads):
        yield


class _StepThreads(ThreadPoolExecutor):
    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        def step() -> T:
            reset_queries()  # which pile up with DEBUG
            with fresh_connections():
                return fn(*args, **kwargs)

        return super().submit(step)


@contextmanager
def fresh_connections() -> Generator[None]:
    """Closes this thread's broken and expired connections, before the block and after it."""
    _close_old_connections()
    try:
        yield
    finally:
        _close_old_connections()


def _close_old_connections() -> None:
    for connection in connections.all(initialized_only=True):
        if not connection.in_atomic_block:  # that of a test, which Django's function would close
            connection.close_if_unusable_or_obsolete()
