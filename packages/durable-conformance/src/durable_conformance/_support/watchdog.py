"""Interrupts a case whose store blocks the event loop, which no timeout of asyncio can do."""

import asyncio
import ctypes
import signal
import sys
import threading
import traceback
from collections.abc import Generator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from types import FrameType

from durable_conformance._support.progress import TICK, Progress


class Stuck(BaseException):
    """The event loop has been blocked for too long."""


class Watchdog:
    """Raises `Stuck` in its thread, repeatedly, while an event loop there is blocked.

    A store that never yields, and answers one call after another, does not count as blocking it.

    In the main thread that is done by a signal, which ends most calls that block. In another
    thread, and where there are no such signals, a call that blocks in C must come back first.
    """

    def __init__(self, patience: timedelta, progress: Progress | None = None) -> None:
        self._progress = progress or Progress(patience)
        self._thread = threading.get_ident()
        self._by_signal = threading.current_thread() is threading.main_thread() and hasattr(
            signal, "pthread_kill"
        )
        self._watching = False
        self._turns = 0
        self.seen = ""
        """Where the thread was when it was interrupted; empty when it never was."""

    @contextmanager
    def watching(self, loop: asyncio.AbstractEventLoop) -> Generator[None]:
        """Watches what a loop runs in a block. Raises: `Stuck`."""
        over = threading.Event()
        watcher = threading.Thread(target=self._watch, args=(over,), name="watchdog", daemon=True)
        before = signal.signal(signal.SIGURG, self._on_signal) if self._by_signal else None
        try:
            try:
                self._watching = True
                self._turn(loop, loop.time())
                watcher.start()
                yield
            finally:
                self._watching = False  # from here on a late signal is ignored
                over.set()
                watcher.join()
                if self.seen and not self._by_signal:
                    self._absorb_interrupt()
        finally:
            if self._by_signal:
                signal.signal(signal.SIGURG, before)

    def _turn(self, loop: asyncio.AbstractEventLoop, due: float) -> None:
        if self._watching:
            now = loop.time()
            self._progress.lag = max(self._progress.lag, timedelta(seconds=now - due))
            then = now + TICK.total_seconds()
            loop.call_at(then, self._turn, loop, then)
            self._turns += 1

    def _watch(self, over: threading.Event) -> None:
        signs = missed = 0
        # Checks are counted and not seconds, because a busy machine delays both threads.
        while not over.wait(TICK.total_seconds()):
            before = signs
            signs = self._turns + self._progress.signs
            missed = missed + 1 if signs == before else 0
            if missed >= max(1, self._progress.allowance // TICK) and self._watching:
                missed = 0
                self._interrupt()

    def _interrupt(self) -> None:
        self.seen = self.seen or _place(sys._current_frames().get(self._thread))  # pyright: ignore[reportPrivateUsage]
        if self._by_signal:
            signal.pthread_kill(self._thread, signal.SIGURG)
        else:
            self._send()

    def _send(self) -> None:
        ctypes.pythonapi.PyThreadState_SetAsyncExc(
            ctypes.c_ulong(self._thread), ctypes.py_object(Stuck)
        )

    def _absorb_interrupt(self) -> None:
        """Consumes an asynchronous `Stuck` that may still be pending, so that it hits nobody."""
        try:
            self._send()
            while True:
                pass
        except Stuck:
            return

    def _on_signal(self, _number: int, _frame: FrameType | None) -> None:
        if self._watching and self.seen:
            raise Stuck(self.seen)


def _place(frame: FrameType | None) -> str:
    """Says where a thread is: its innermost calls, the innermost last."""
    calls = traceback.extract_stack(frame)[-3:]
    return (
        ", ".join(f"{call.name} ({Path(call.filename).name}, line {call.lineno})" for call in calls)
        or "somewhere"
    )
