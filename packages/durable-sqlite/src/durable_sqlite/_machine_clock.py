"""The machine's clock in microseconds, also where it ticks only every 15.6 ms.

That is so on Windows before Python 3.13. The store gives each write a later time than the last. On
a clock that stands still, a wakeup would then be in the future for every other connection.
"""

import time

_TWO_TICKS = 32_000_000  # nanoseconds


class MachineClock:
    """Fills the time between two ticks from `perf_counter`, which is precise on every system.

    The estimate runs a thousandth slow, so that a precise clock always overtakes it. A thread may
    stall between two readings, so the estimate is corrected only if it is wrong at both ends of the
    interval in which the machine's clock was read.
    """

    def __init__(self) -> None:
        self._offset = 0  # from the slowed counter to the estimate, in nanoseconds

    def read(self) -> int:
        """Returns the microseconds since 1970."""
        before = time.perf_counter_ns() * 999 // 1_000
        now = time.time_ns()
        after = time.perf_counter_ns() * 999 // 1_000

        offset = self._offset  # read once, as several threads use the clock
        is_behind = after + offset < now
        was_set_back = before + offset >= now + _TWO_TICKS
        if is_behind or was_set_back:
            offset = self._offset = now - after
        return max(now, before + offset) // 1_000
