"""Where an exception was raised, without the frames of this library."""

import os
import sys
import traceback
from collections.abc import Iterator
from enum import Enum, auto
from types import FrameType, TracebackType

from durable_core._log import LIBRARY_PACKAGES

_PYTHON = os.path.dirname(os.__file__)
_BUILDING_VALUES = frozenset({*LIBRARY_PACKAGES, *sys.stdlib_module_names, "pydantic", "msgspec"})
_MONITORING = frozenset({"sentry_sdk", "opentelemetry", "ddtrace"})


def entries_of(trace: TracebackType | None) -> Iterator[TracebackType]:
    """Yields the entries of a traceback, the outermost first."""
    while trace is not None:
        yield trace
        trace = trace.tb_next


def without_library_frames(trace: TracebackType | None) -> TracebackType | None:
    """Unlinks the entries of this library from a traceback, and returns the first that is left."""
    kept = None
    for entry in reversed(list(entries_of(trace))):
        if not _is_library_frame(entry.tb_frame):
            entry.tb_next = kept
            kept = entry
    return kept


def _is_library_frame(frame: FrameType) -> bool:
    return _package_of(frame) in LIBRARY_PACKAGES


def _package_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def innermost_file(error: BaseException) -> str:
    """Returns the file in which an exception was raised, or `""` without a traceback."""
    files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
    return files[-1] if files else ""


def entry_into_application(error: BaseException) -> str:
    """Returns the outermost function that has no part in building values, or else `""`.

    The function is the application's constructor or validator, as in
    `Order.__post_init__, shop.py:8`.
    """
    for frame, line in traceback.walk_tb(error.__traceback__):
        code = frame.f_code
        is_generated = code.co_qualname.startswith("__create_fn__.")  # by `dataclasses`
        if not is_generated and _package_of(frame) not in _BUILDING_VALUES:
            name = code.co_qualname.rpartition("<locals>.")[2]
            return f"{name}, {os.path.basename(code.co_filename)}:{line}"
    return ""


def location_of(error: BaseException) -> str:
    """Returns the application's innermost line in the traceback, such as `shop.py:8`.

    Without such a line, the line is in an installed package, or else in the standard library.
    A monitoring tool's wrapper never counts, although this library's errors may have no other line.
    Test: `test_a_failure_is_not_located_in_the_tracker`.
    """
    entries = traceback.walk_tb(error.__traceback__)
    innermost_first = [
        (frame, line) for frame, line in entries if _package_of(frame) not in _MONITORING
    ][::-1]
    for origin in _Origin:
        for frame, line in innermost_first:
            if _origin_of(frame) is origin:
                return f"{os.path.basename(frame.f_code.co_filename)}:{line}"
    return ""


class _Origin(Enum):
    """Whose code a frame runs, most telling first."""

    APPLICATION = auto()
    PACKAGE = auto()
    STANDARD_LIBRARY = auto()


def _origin_of(frame: FrameType) -> _Origin:
    file = frame.f_code.co_filename
    if "site-packages" in file or _is_library_frame(frame):
        return _Origin.PACKAGE
    if file.startswith(_PYTHON):
        return _Origin.STANDARD_LIBRARY
    return _Origin.APPLICATION
