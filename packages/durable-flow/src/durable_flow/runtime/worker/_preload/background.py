"""Waits for the work that the import has left to threads, which a fork lacks."""

import gc
import time
from collections.abc import Callable, Collection
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial

from durable_flow.runtime._introspection.threads import futures_in_executors
from durable_flow.runtime.events import log
from durable_flow.runtime.worker._preload.checks import list_unshareable
from durable_flow.runtime.worker._preload.descriptors import list_connections
from durable_flow.runtime.worker._preload.heap import find_instances
from durable_flow.runtime.worker._preload.threads import list_threads

FUTURES_PATIENCE = 30.0  # seconds
SENTRY_PATIENCE = 10.0
_POLL = 0.02


@dataclass(frozen=True, slots=True)
class Wait:
    """The result of waiting for the threads that the application's import has started.

    The command refuses to fork only for resources that were open before that wait.

    Attributes:
        unfinished: How many futures have not ended.
        open_before: The `key` of each `Unshareable` and the inode of each connection, or `None` if
            there was nothing to wait for.
    """

    unfinished: int = 0
    open_before: Collection[object] | None = None

    def is_late(self, key: object) -> bool:
        """Returns whether something was opened after the wait had begun."""
        return self.open_before is not None and key not in self.open_before


def wait_for_threads() -> Wait:
    """Waits for the import's futures, and then for the events that Sentry is sending."""
    unfinished = _list_unfinished()
    has_sent_all = _watch_sentry()
    if not unfinished and has_sent_all():
        return Wait()
    sockets = [one.status.st_ino for one in list_connections()]
    others = [one.key for one in list_unshareable()]
    left = _wait_for_futures(unfinished) if unfinished else 0
    _wait_until(_watch_sentry(), time.monotonic() + SENTRY_PATIENCE)
    return Wait(left, {*sockets, *others})


def _wait_for_futures(unfinished: list[Callable[[], bool]]) -> int:
    """Waits for these futures and any that they submit, and returns how many have not ended."""
    log.info("waiting up to %g s for the futures of the import", FUTURES_PATIENCE)
    deadline = time.monotonic() + FUTURES_PATIENCE
    while unfinished and time.monotonic() < deadline:
        for has_ended in unfinished:
            _wait_until(has_ended, deadline)
        unfinished = _list_unfinished()
    return len(unfinished)


def _list_unfinished() -> list[Callable[[], bool]]:
    """Returns, for each pending future, a function that says whether it has ended since."""
    if len(list_threads()) == 1:  # without another thread, no future could end
        return []
    gc.collect()  # no job can wait for a future that is garbage
    # List the pending futures before those in executors. Otherwise a future could end between the
    # two listings, and its callbacks would not be waited for.
    futures = [one for one in find_instances("concurrent.futures:Future") if _is_pending(one)]
    unfinished = {id(future): future.done for future in futures}
    unfinished |= {future: partial(_has_left_executor, future) for future in futures_in_executors()}
    return list(unfinished.values())


def _is_pending(future: Future[object]) -> bool:
    # A future lacks `_state` while another thread is still constructing it.
    return hasattr(future, "_state") and not future.done()


def _has_left_executor(future: int) -> bool:
    return future not in futures_in_executors()


def warn_of_futures(unfinished: int) -> None:
    """Warns that a job will hang if it waits for a future that did not end in time."""
    if unfinished:
        log.warning(
            "with --preload, %d of the import's futures had not ended after %g s, and a job that "
            "waits for one will hang: call its result() at the end of the import, or submit it in "
            "the function of --observer",
            unfinished,
            FUTURES_PATIENCE,
        )


def _watch_sentry() -> Callable[[], bool]:
    """Returns a function that says whether Sentry has sent all its events.

    Sentry's own `flush` is not used, because it would log the unsent events as dropped.
    """
    queues = [worker._queue for worker in find_instances("sentry_sdk.worker:BackgroundWorker")]
    return lambda: not any(queue.unfinished_tasks for queue in queues)


def _wait_until(condition: Callable[[], bool], deadline: float) -> None:
    while not condition() and time.monotonic() < deadline:
        time.sleep(_POLL)
