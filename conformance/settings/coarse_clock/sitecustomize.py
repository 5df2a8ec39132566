"""Makes the clocks of `time` tick every 15.6 ms, as on Windows before Python 3.13.

It applies to each process that has this folder in its `PYTHONPATH`.
"""

import os
import time
from types import SimpleNamespace

_TICK = 15_625_000  # nanoseconds
_time_ns, _monotonic_ns = time.time_ns, time.monotonic_ns

time.time_ns = lambda: _time_ns() // _TICK * _TICK
time.monotonic_ns = lambda: _monotonic_ns() // _TICK * _TICK
time.time = lambda: time.time_ns() / 1e9
time.monotonic = lambda: time.monotonic_ns() / 1e9

# asyncio asks for this, and would otherwise spin until the next tick.
time.get_clock_info = lambda _: SimpleNamespace(resolution=_TICK / 1e9)

# Nor has Windows `fork`, so the suite stays in one process. Each process estimates the time between
# two ticks by itself, and the random programs would take that difference for a fault.
del os.fork
