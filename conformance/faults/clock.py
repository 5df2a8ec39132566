"""Wrong clocks for single processes, made by libfaketime.

What they measure with, the monotonic clock, stays right.
"""

import shutil
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path


def environment(library: Path, **settings: str) -> Mapping[str, str]:
    """Give the variables of a process whose clock is wrong."""
    # libfaketime allocates memory when it is first asked for the time, and jemalloc asks for the
    # time when it first allocates, so a program with both hangs, as Debian's Redis does. With the C
    # library in front of jemalloc, the program uses its `malloc`.
    preloaded = f"{library} libc.so.6"
    return {"LD_PRELOAD": preloaded, "FAKETIME_DONT_FAKE_MONOTONIC": "1", **settings}


def library() -> Path:
    """Find libfaketime, which comes with the package of that name."""
    spec = find_spec("libfaketime")
    assert spec is not None
    assert spec.origin is not None
    return Path(spec.origin).parent / "vendor/libfaketime/src/libfaketime.so.1"


class Clock:
    """The clock of servers, which can be set while they run: within a second they see it."""

    def __init__(self, folder: Path) -> None:
        folder.chmod(0o755)  # the servers may run as somebody else
        self._file = folder / "clock"
        self.set(0)
        mine = Path(shutil.copy(library(), folder))
        self.env = environment(
            mine, FAKETIME_TIMESTAMP_FILE=str(self._file), FAKETIME_CACHE_DURATION="1"
        )

    def set(self, wrong: int) -> None:
        """Make it wrong by so many seconds."""
        self._file.write_text(f"{wrong:+}")
        self.wrong = wrong
