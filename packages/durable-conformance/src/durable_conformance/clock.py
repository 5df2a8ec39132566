"""The clocks of the memory store: the system's, and one that a test moves by hand."""

import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Protocol

from durable_conformance._instants import later
from durable_core.keys import check_duration, check_moment

_LONGEST_TIMER = 3_600.0  # seconds; some event loops count a timer in 32 bits of milliseconds


class Clock(Protocol):
    """The clock of a memory store."""

    def now(self) -> datetime:
        """Returns the time, UTC; it goes back only when a test sets a `ManualClock` back."""
        ...

    def monotonic(self) -> float:
        """Returns the seconds since some instant; they pass as `now` does."""
        ...

    def timer(self, seconds: float, /) -> float | None:
        """Returns after how many seconds of real time to look again.

        `None` means not before the clock wakes its subscribers.
        """
        ...

    def subscribe(self, wake: Callable[[], object], /) -> Callable[[], None]:
        """Has `wake` called, from any thread, whenever the clock jumps.

        Returns the function that unsubscribes.
        """
        ...


class SystemClock:
    """The system's clock, read once and advanced monotonically, so it never goes back."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._at = datetime.now(UTC)  # noqa: TID251 - this is a store's clock

    def __repr__(self) -> str:
        return "SystemClock()"

    def now(self) -> datetime:
        """Returns the time, UTC."""
        return self._at + timedelta(seconds=time.monotonic() - self._began)

    def monotonic(self) -> float:
        """Returns the seconds of `time.monotonic`."""
        return time.monotonic()

    def timer(self, seconds: float, /) -> float | None:
        """Returns `seconds`, or an hour where that is less."""
        return min(seconds, _LONGEST_TIMER)

    def subscribe(self, wake: Callable[[], object], /) -> Callable[[], None]:
        """Does nothing: this clock does not jump."""
        return _nothing


class ManualClock:
    """A clock for tests that stands still until `advance` is called.

    `advance` wakes what sleeps on the clock. Threads may share it.

    `start` is an aware datetime. Raises: `ValueError` for a naive one.
    """

    def __init__(self, start: datetime = datetime(2024, 1, 1, tzinfo=UTC)) -> None:
        self._start = check_moment(start, "start")
        self._now = self._start
        self._set_back = timedelta(0)
        self._lock = threading.Lock()
        self._subscribers: dict[object, Callable[[], object]] = {}

    def __repr__(self) -> str:
        return f"ManualClock({self._now.isoformat()})"

    def now(self) -> datetime:
        """Returns the time, UTC."""
        return self._now

    def monotonic(self) -> float:
        """Returns the seconds since `start`."""
        return (self._now - self._start + self._set_back).total_seconds()

    def advance(self, duration: timedelta, /) -> None:
        """Advances the clock by a positive duration, and wakes what sleeps on this clock.

        Raises: `ValueError` for zero or less, and for more than a thousand years.
        """
        check_duration(duration, "the duration to advance a clock by")
        with self._lock:
            self._now = later(self._now, duration)
            subscribers = tuple(self._subscribers.values())
        for wake in subscribers:
            wake()

    def set_back(self, duration: timedelta, /) -> None:
        """Sets the clock back, as an administrator might; `monotonic` does not go back with it.

        Raises: `ValueError` for zero or less, and for more than a thousand years.
        """
        check_duration(duration, "the duration to set a clock back by")
        with self._lock:
            self._now -= duration
            self._set_back += duration

    def timer(self, seconds: float, /) -> float | None:
        """Returns `None`: real time says nothing about this clock."""
        return None

    def subscribe(self, wake: Callable[[], object], /) -> Callable[[], None]:
        """Has `wake` called after every `advance`, in its thread."""
        token = object()
        with self._lock:
            self._subscribers[token] = wake

        def unsubscribe() -> None:
            with self._lock:
                self._subscribers.pop(token, None)

        return unsubscribe


def _nothing() -> None:
    pass
