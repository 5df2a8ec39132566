"""Finds the line of the application at which a warning should point."""

import sys
from types import FrameType

from durable_core._log import LIBRARY_PACKAGES

_NOT_THE_APPLICATION = frozenset(["importlib", "contextlib", "durable_console", *LIBRARY_PACKAGES])


def stacklevel_of_application() -> int:
    """Returns the `stacklevel` with which the caller warns at the application's nearest frame."""
    frame: FrameType | None = sys._getframe(1)  # pyright: ignore[reportPrivateUsage]
    level = 1
    while frame is not None and _package_of(frame) in _NOT_THE_APPLICATION:
        # `warnings` does not count these frames
        if "importlib._bootstrap" not in frame.f_code.co_filename:
            level += 1
        frame = frame.f_back
    return level


def _package_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]
