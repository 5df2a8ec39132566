"""Finds the lines of the application and its tests among those of libraries."""

import inspect
import traceback
from collections.abc import Iterable
from itertools import takewhile
from pathlib import Path
from types import FrameType
from typing import NamedTuple

_LIBRARIES = ("durable_", "unittest.", "asyncio.", "concurrent.", "contextlib", "threading")


class Line(NamedTuple):
    """A line of source. `where` is as "shop.py:12"."""

    where: str
    text: str

    def __str__(self) -> str:
        return f"{self.where}: {self.text}"


def raising_line(error: BaseException) -> Line | None:
    """Returns the innermost line of the application in a traceback."""
    return _first_own(reversed(list(traceback.walk_tb(error.__traceback__))))


def calling_line() -> Line | None:
    """Returns the innermost line of the application in the current task or thread."""
    stack = traceback.walk_stack(inspect.currentframe())
    return _first_own(takewhile(lambda entry: _module_of(entry[0]) != "asyncio.runners", stack))


def is_installed(file: str) -> bool:
    """Returns whether a file belongs to a third-party package."""
    return "site-packages" in file or "dist-packages" in file


def _first_own(frames: Iterable[tuple[FrameType, int]]) -> Line | None:
    for frame, number in frames:
        file = frame.f_code.co_filename
        if not _module_of(frame).startswith(_LIBRARIES) and not is_installed(file):
            text = traceback.FrameSummary(file, number, "").line
            return Line(f"{Path(file).name}:{number}", text or "")
    return None


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))
