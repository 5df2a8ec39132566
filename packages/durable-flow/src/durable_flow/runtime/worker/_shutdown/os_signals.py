"""Handles process signals in the event loop, and restores the previous handlers afterwards.

[RUN-WORK-FORK] A process forked while a worker handles signals has Python's default handlers in
    place of the worker's, so even an immediate SIGTERM ends the process. In a process forked by a
    step, the defaults also replace any other handler of SIGTERM and SIGINT, such as a web server's.
[RUN-WORK-ONE-STOP] A request to stop counts once, even when arriving as several signals: SIGTERM,
    SIGINT or SIGHUP is ignored for a second after the last counted signal. Ctrl+C after another
    signal always counts.
"""

import asyncio
import math
import os
import signal
import threading
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from signal import Signals
from types import FrameType

from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime.events import log

_handled: list[Signals] = []  # the signals with a handler of the worker, once for each handler
# The signal mask that each forking thread had before `_block_before_fork`, by thread id.
_masks: dict[int, set[int | Signals]] = {}

_SAME_REQUEST = 1.0  # seconds
# The signals that launchers forward. They are names, because Windows has no SIGHUP.
_FORWARDED = ("SIGTERM", "SIGINT", "SIGHUP")


class StopRequests:
    """Tells a new request to stop from a repetition of the last request.

    A launcher such as `uv run` or `timeout` forwards a signal that systemd or a terminal has also
    sent to the worker itself.
    """

    def __init__(self) -> None:
        self._last_number = 0
        self._last_at = -math.inf

    def count(self, number: int) -> bool:
        """Notes that a signal has just arrived, and returns whether the signal is a new request."""
        if not any(number == getattr(signal, name, None) for name in _FORWARDED):
            return True
        now = time.monotonic()
        is_first_interrupt = number == signal.SIGINT and self._last_number != signal.SIGINT
        if now - self._last_at < _SAME_REQUEST and not is_first_interrupt:
            return False
        self._last_number = number
        self._last_at = now
        return True


@contextmanager
def quiet_interrupt() -> Generator[None]:
    """Makes Ctrl+C, the normal way to stop, end the program without a traceback.

    `asyncio.run` answers Ctrl+C by cancelling the block, and would raise `KeyboardInterrupt`
    afterwards.
    """
    before = signal.getsignal(signal.SIGINT)
    signals = (signal.SIGINT,) if callable(before) and _is_main_thread() else ()
    was_interrupted = False

    def handle(number: int, frame: FrameType | None) -> None:
        nonlocal was_interrupted
        was_interrupted = True
        if callable(before):
            before(number, frame)

    try:
        with _install_handler(handle, signals):
            yield
    except asyncio.CancelledError:
        if not was_interrupted:
            raise
        log.warning(
            "stopped by Ctrl+C: workflows that have not ended go on when a worker runs again"
        )
        raise SystemExit(128 + signal.SIGINT) from None


@contextmanager
def call_on_signals(call: Callable[[], object], signals: Sequence[Signals]) -> Generator[None]:
    """Calls `call` in the running loop for each request to stop that comes as a signal.

    This function needs nothing of the loop, and so works on loops without signal handlers; handlers
    of the loop's own are called too. Outside the main thread Python allows no handlers: there the
    function only logs the fact. [RUN-WORK-DRAIN]
    """
    loop = asyncio.get_running_loop()
    if signals and not _is_main_thread():
        log.warning("signals cannot be handled outside the main thread: call drain()")
        signals = ()
    requests = StopRequests()

    def handle(number: int, _frame: FrameType | None) -> None:
        # Count here, and not in the event loop: after being blocked, the loop would see two
        # separate requests at the same moment, and take them for one.
        if requests.count(number):
            loop.call_soon_threadsafe(call)

    with _install_handler(handle, signals):
        yield


@contextmanager
def _install_handler(
    handle: Callable[[int, FrameType | None], object], signals: Sequence[Signals]
) -> Generator[None]:
    before = {number: signal.signal(number, handle) for number in signals}
    _handled.extend(before)
    process = os.getpid()
    try:
        yield
    finally:
        if os.getpid() == process:
            for number, handler in before.items():
                signal.signal(number, signal.SIG_DFL if handler is None else handler)
                _handled.remove(number)


def reset_in_forks(signals: Sequence[Signals]) -> None:
    """Makes forks reset these signals, whose handlers the caller installs. [RUN-WORK-FORK]"""
    _handled.extend(signals)


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _signals_to_reset() -> set[Signals]:
    """Returns the signals whose handlers a fork by the calling thread must not pass on."""
    numbers = set(_handled)
    if isinstance(scope.get(), str):  # a step is forking: `scope` holds its name
        ending = (signal.SIGTERM, signal.SIGINT)
        numbers.update(number for number in ending if callable(signal.getsignal(number)))
    return numbers


def _block_before_fork() -> None:
    """Blocks the signals whose handlers the child will reset.

    Python drops a signal that reaches the child before the child's fork hooks have run.
    """
    if numbers := _signals_to_reset():
        _masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)


def _unblock_after_fork() -> None:
    if (mask := _masks.pop(threading.get_ident(), None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset_in_child() -> None:
    if threading.get_ident() not in _masks:
        return
    for number in _signals_to_reset():
        is_interrupt = number == signal.SIGINT
        signal.signal(number, signal.default_int_handler if is_interrupt else signal.SIG_DFL)
    signal.set_wakeup_fd(-1)  # or the parent's event loop would get this process's signals
    _handled.clear()
    _unblock_after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_before_fork,
        after_in_parent=_unblock_after_fork,
        after_in_child=_reset_in_child,
    )
