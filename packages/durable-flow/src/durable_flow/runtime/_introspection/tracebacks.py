"""Finds the line at which an exception was raised, for the log."""

import os
import traceback
from enum import Enum, auto
from types import FrameType

from durable_core.engines.failures import LIBRARY_PACKAGES, package_of

_PYTHON = os.path.dirname(os.__file__)
_MONITORING = frozenset({"sentry_sdk", "opentelemetry", "ddtrace"})


def location_of(error: BaseException) -> str:
    """Returns the application's innermost line in the traceback, such as `shop.py:8`.

    Without such a line, the line is in an installed package, or else in the standard library.
    A monitoring tool's wrapper never counts, although this library's errors may have no other line.
    Test: `test_a_failure_is_not_located_in_the_tracker`.
    """
    entries = traceback.walk_tb(error.__traceback__)
    innermost_first = [
        (frame, line) for frame, line in entries if package_of(frame) not in _MONITORING
    ][::-1]
    for origin in _Origin:
        for frame, line in innermost_first:
            if _origin_of(frame) is origin:
                return f"{os.path.basename(frame.f_code.co_filename)}:{line}"
    return ""


class _Origin(Enum):
    """Whose code a frame runs. The members that are most useful in a log come first."""

    APPLICATION = auto()
    PACKAGE = auto()
    STANDARD_LIBRARY = auto()


def _origin_of(frame: FrameType) -> _Origin:
    file = frame.f_code.co_filename
    if "site-packages" in file or package_of(frame) in LIBRARY_PACKAGES:
        return _Origin.PACKAGE
    if file.startswith(_PYTHON):
        return _Origin.STANDARD_LIBRARY
    return _Origin.APPLICATION
