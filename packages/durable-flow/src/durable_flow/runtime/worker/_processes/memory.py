"""How much memory this process has."""

import mmap
import sys
from contextlib import suppress
from pathlib import Path

_PAGES = Path("/proc/self/statm")


def resident_bytes() -> int:
    """Returns the resident set size. Without Linux's `/proc` the size is the highest so far."""
    with suppress(OSError):
        return int(_PAGES.read_bytes().split()[1]) * mmap.PAGESIZE
    import resource  # Windows has none, and no supervisor either

    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024
