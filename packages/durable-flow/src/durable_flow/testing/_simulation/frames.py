"""Finds the lines of the application and its tests among those of libraries."""

import inspect
import sys
import traceback
from collections.abc import Iterable
from itertools import takewhile
from pathlib import Path
from types import FrameType
from typing import NamedTuple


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


def is_standard(module: str) -> bool:
    """Returns whether a module belongs to the standard library."""
    return module.partition(".")[0] in sys.stdlib_module_names


def is_own(module: str, file: str) -> bool:
    """Returns whether a module belongs to the application or its tests."""
    is_installed = "site-packages" in file or "dist-packages" in file
    return not (is_installed or is_standard(module) or module.startswith("durable_"))


def _first_own(frames: Iterable[tuple[FrameType, int]]) -> Line | None:
    for frame, number in frames:
        module, file = _module_of(frame), frame.f_code.co_filename
        if is_own(module, file):
            text = traceback.FrameSummary(file, number, "").line
            return Line(f"{Path(file).name}:{number}", text or "")
    return None


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))
