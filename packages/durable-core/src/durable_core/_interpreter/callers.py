"""Which code has called a function, as the running frames show."""

import sys
from types import FrameType

from durable_core._log import LIBRARY_PACKAGES

_NOT_APPLICATION = frozenset({*LIBRARY_PACKAGES, "asyncio"})


def is_called_by_asyncio() -> bool:
    """Returns whether asyncio or anyio has called the function that asks; `False` if unknown."""
    try:
        caller = sys._getframe(2)  # pyright: ignore[reportPrivateUsage]
    except (AttributeError, ValueError):  # an event loop in C has no frame
        return False
    return package_of(caller) in ("asyncio", "anyio")


def line_of_application() -> str:
    """Returns the innermost function of the application among the callers, and its line."""
    frame = sys._getframe(1)  # pyright: ignore[reportPrivateUsage]
    while frame.f_back is not None and package_of(frame) in _NOT_APPLICATION:
        frame = frame.f_back
    return f"{frame.f_code.co_qualname} ({frame.f_code.co_filename}:{frame.f_lineno})"


def package_of(frame: FrameType) -> str:
    """Returns the top-level package of a frame's code."""
    return str(frame.f_globals.get("__name__")).partition(".")[0]
