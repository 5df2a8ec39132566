"""Threads of the operating system, and waits for them, also where gevent has patched `threading`.

A patched thread is a greenlet. An event loop in such a thread would count as running in every other
greenlet, where Django then refuses each query.
"""

import _thread
import sys
import threading
from collections.abc import Callable
from functools import partial
from importlib import import_module
from typing import cast

from durable_core.errors import Misconfigured

_LONG_WAIT = 3600.0  # seconds; gevent takes a wait without a timeout for a deadlock


def is_under_gevent() -> bool:
    """Returns whether gevent has patched this process."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and any(map(monkey.is_module_patched, ("threading", "socket")))


def start_thread(run: Callable[[], None], name: str) -> Callable[[float], object]:
    """Starts a daemon thread, and returns a function that joins it with a timeout in seconds.

    Joining lets no other greenlet run.

    Raises:
        Misconfigured: eventlet has patched this process.
    """
    eventlet = sys.modules.get("eventlet.patcher")
    if eventlet is not None and eventlet.is_monkey_patched("thread"):
        raise Misconfigured(
            "a blocking client needs a thread for its event loop, and eventlet has replaced "
            "threads: use gevent or threads, as with `gunicorn -k gevent` or `-k gthread`"
        )
    if not is_under_gevent():
        thread = threading.Thread(target=run, name=name, daemon=True)
        thread.start()
        return thread.join
    ended: Outcome[None] = Outcome()

    def run_with_hub() -> None:
        try:
            run()
            # Free the gevent hub that this thread has created for itself.
            import_module("gevent").get_hub().destroy(destroy_loop=True)
        finally:
            ended.set_result(None)

    _unpatched("start_new_thread")(run_with_hub, ())
    return ended.block


def _unpatched(name: str) -> Callable[..., object]:
    """Returns a function of `_thread`, and not gevent's replacement."""
    monkey = sys.modules.get("gevent.monkey")
    function: Callable[..., object] = (
        getattr(_thread, name) if monkey is None else monkey.get_original("_thread", name)
    )
    return function


class Outcome[T]:
    """A future that one thread sets once, and that threads and greenlets wait for.

    `concurrent.futures.Future` would share a patched lock between two threads. This class needs no
    lock: a waiter adds itself before looking at the outcome, and the setter works in the opposite
    order.
    """

    def __init__(self) -> None:
        self.is_set = False
        self.error: BaseException | None = None
        self._value: T
        self._waiters: list[Callable[[], object]] = []

    def set_result(self, value: T) -> None:
        """Ends the waits with a value."""
        self._value = value
        self._wake()

    def set_exception(self, error: BaseException) -> None:
        """Ends the waits with an error."""
        self.error = error
        self._wake()

    def _wake(self) -> None:
        self.is_set = True
        for wake in tuple(self._waiters):
            wake()

    def result(self, *, yields: bool = True) -> T:
        """Waits, and returns the value or raises the error.

        Args:
            yields: Whether other greenlets run meanwhile.
        """
        while not self.is_set:
            self.wait(_LONG_WAIT, yields=yields)
        if self.error is not None:
            raise self.error
        return self._value

    def wait(self, seconds: float, *, yields: bool) -> None:
        """Returns when the outcome is set, or after so many seconds."""
        if self.is_set:
            return
        if yields and is_under_gevent():
            self._yield_to_hub(seconds)
        else:
            self.block(min(seconds, threading.TIMEOUT_MAX))

    def block(self, seconds: float = -1) -> None:
        """Stops the calling thread, with all its greenlets, until the outcome is set."""
        # `allocate_lock` returns a `LockType`, which `_unpatched` cannot declare.
        lock = cast("_thread.LockType", _unpatched("allocate_lock")())
        lock.acquire()
        self._waiters.append(lock.release)
        if not self.is_set:
            lock.acquire(timeout=seconds)

    def _yield_to_hub(self, seconds: float) -> None:
        event = import_module("gevent.event").Event()
        loop = import_module("gevent").get_hub().loop
        self._waiters.append(partial(loop.run_callback_threadsafe, event.set))
        if not self.is_set:
            event.wait(seconds)
