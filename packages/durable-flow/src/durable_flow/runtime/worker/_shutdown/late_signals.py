"""Keeps the second signal of one request to stop from killing a command that is ending.

An idle worker stops within milliseconds, so the signal that `uv run` forwards may arrive later,
while the store and the observer are being closed. See `test_worker_signals.py`.
"""

import atexit
import signal
import threading
import time
from types import FrameType
from typing import Self

from durable_flow.runtime.worker._shutdown.stop_signals import stop_signals

_LATE = 1.0  # seconds


class LateSignals:
    """A block in which the signals to stop are ignored for a second after `expect`."""

    def __init__(self) -> None:
        self._former = {number: signal.getsignal(number) for number in stop_signals()}
        self._until: float | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *raised: object) -> None:
        if self._until is not None:
            self._restore()
            atexit.register(self._ignore_during_exit)

    def expect(self) -> None:
        """Notes that a signal has stopped the worker."""
        if threading.current_thread() is threading.main_thread():
            self._until = time.monotonic() + _LATE
            for number in self._former:
                signal.signal(number, self._handle)

    @property
    def _is_expected(self) -> bool:
        return self._until is not None and time.monotonic() < self._until

    def _handle(self, number: int, frame: FrameType | None) -> None:
        if not self._is_expected:
            self._restore()
            signal.raise_signal(number)

    def _restore(self) -> None:
        for number, handler in self._former.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)

    def _ignore_during_exit(self) -> None:
        if self._is_expected:
            for number in self._former:
                signal.signal(number, signal.SIG_IGN)
