"""The machine's clock in microseconds, also where it ticks only every 15.6 ms.

That is so on Windows before Python 3.13. The store gives each write a later time than the last. On
a clock that stands still, a wakeup would then be in the future for every other connection.
"""

import time

_TWO_TICKS = 32_000_000  # nanoseconds


class MachineClock:
    """Fills the time between two ticks from `perf_counter`, which is precise on every system.

    The estimate runs a thousandth slow, so that a precise clock always overtakes it. It counts only
    the time between two readings of that clock, so a thread that stalls cannot put it ahead.
    """

    def __init__(self) -> None:
        self._last = (0, time.perf_counter_ns())  # one value, as several threads read the clock

    def read(self) -> int:
        """Returns the microseconds since 1970."""
        last, then = self._last
        estimate = last + (time.perf_counter_ns() - then) * 999 // 1_000
        now = time.time_ns()
        if now < estimate < now + _TWO_TICKS:  # beyond that, the clock was set back
            return estimate // 1_000
        self._last = (now, time.perf_counter_ns())
        return now // 1_000
