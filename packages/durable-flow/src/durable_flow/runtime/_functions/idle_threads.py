"""Finds out whether the event loop may call an executor's `submit` itself. [RUN-WORK-PACED]

It may if `submit` neither starts a thread nor waits for another call that does. This saves each
non-async step a detour through a background thread. It relies on a private attribute of
`ThreadPoolExecutor`, and is only slower without it: see `test_idle_threads.py`.
"""

import os
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress

from durable_core.backend.threads import submit_in_background

# The owners of the calls whose `submit` is still running in the background.
_submitting: set[object] = set()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_submitting.clear)


def has_idle_thread(pool: ThreadPoolExecutor) -> bool:
    """Returns whether `submit` would return immediately."""
    idle_threads: int = getattr(getattr(pool, "_idle_semaphore", None), "_value", 0)
    return idle_threads > 0 and not _submitting


def is_waiting_for_thread(owner: object) -> bool:
    """Returns whether the thread for a call of `submit_to_new_thread` has yet to be started."""
    return owner in _submitting


def submit_to_new_thread[T](
    pool: ThreadPoolExecutor, call: Callable[[], T], owner: object = None
) -> Future[T]:
    """Submits a call in the background, where it may start a thread. `owner` is its task."""
    # A list, so that `end_wait` removes the owner only once: the call may outlast its owner, or
    # overlap with the owner's next call.
    waiting = [object() if owner is None else owner]

    def end_wait() -> None:
        with suppress(IndexError):
            _submitting.discard(waiting.pop())

    def submit() -> Future[T]:
        try:
            return pool.submit(call)
        finally:
            end_wait()

    _submitting.update(waiting)
    future = submit_in_background(submit)
    # The future may be cancelled before `submit` has run, and the wait must end then too.
    future.add_done_callback(lambda _: end_wait())
    return future
