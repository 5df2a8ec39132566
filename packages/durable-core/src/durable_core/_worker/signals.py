"""Signals as calls in the event loop, with every handler restored afterwards."""

import asyncio
import signal
import threading
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from signal import Signals
from types import FrameType

from durable_core.events import log


@contextmanager
def quiet_interrupt() -> Generator[None]:
    """Makes Ctrl+C end the program without a traceback: it is the normal way to stop, not an error.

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
    """Calls `call` in the running loop for each signal that comes.

    It needs nothing of the loop, so that it works on loops without signal handlers; handlers of the
    loop's own are called too. Outside the main thread Python allows no handlers: that is logged,
    and nothing else. [RUN-WORK-DRAIN]
    """
    loop = asyncio.get_running_loop()
    if signals and not _is_main_thread():
        log.warning("signals cannot be handled outside the main thread: call drain()")
        signals = ()
    with _install_handler(lambda _number, _frame: loop.call_soon_threadsafe(call), signals):
        yield


@contextmanager
def _install_handler(
    handle: Callable[[int, FrameType | None], object], signals: Sequence[Signals]
) -> Generator[None]:
    before = {number: signal.signal(number, handle) for number in signals}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()
