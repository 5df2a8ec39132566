"""The keys that flow chooses for runs.

Those of jobs sort by time, by which the console finds the latest. A *cursor* is a
text that sorts after the keys of earlier times, and before all others.
"""

import os
import re
import time
import uuid
from datetime import datetime

from durable_core.backend.microseconds import micros_at

GENERATED_KEY = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}")
RUN_NUMBER = re.compile(r"#([0-9]+)\Z")

_COUNTER = "durable:runs/"
_VERSION = 0x7 << 12
_VARIANT = 0b10 << 62


# Jobs


def new_key() -> str:
    """Returns a key that no other call has: a UUID of version 7."""
    random = int.from_bytes(os.urandom(8)) >> 2
    return str(uuid.UUID(int=_time_bits(time.time_ns()) | _VARIANT | random))


def generated_cursor(moment: datetime) -> str:
    """Returns the cursor of a moment among the results of `new_key`."""
    return str(uuid.UUID(int=_time_bits(micros_at(moment) * 1_000)))


def _time_bits(nanoseconds: int) -> int:
    milliseconds, rest = divmod(nanoseconds, 1_000_000)
    fraction = rest * 4096 // 1_000_000  # RFC 9562, section 6.2, method 3
    return (milliseconds << 16 | _VERSION | fraction) << 64


# `start_next`


def with_number(fixed: str, number: int) -> str:
    """Returns the id or the key of a numbered run. Number zero has the fixed one."""
    return f"{fixed}#{number}" if number else fixed


def without_number(workflow: str) -> str | None:
    """Returns the fixed id of a numbered run, or `None` for an id without a number."""
    number = RUN_NUMBER.search(workflow)
    return None if number is None else workflow[: number.start()]


def counter_id(fixed: str) -> str:
    """Returns the id of the counter from which the runs of a fixed id take their numbers."""
    return _COUNTER + fixed


def counted_by(counter: str) -> str | None:
    """Returns the fixed id in a `counter_id`, or `None` for another id."""
    return counter.removeprefix(_COUNTER) if counter.startswith(_COUNTER) else None
