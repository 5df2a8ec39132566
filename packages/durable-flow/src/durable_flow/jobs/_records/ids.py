"""The keys that a job gets if its caller gives none.

They sort by time, by which the console finds the latest. A *cursor* is a text that sorts after the
keys of earlier times, and before all others.
"""

import os
import re
import time
import uuid
from datetime import datetime

from durable_core.backend.microseconds import micros_at

GENERATED_KEY = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}")

_VERSION = 0x7 << 12
_VARIANT = 0b10 << 62


def new_key() -> str:
    """Returns a key that no other call has: a UUID of version 7."""
    random = int.from_bytes(os.urandom(8)) >> 2
    return str(uuid.UUID(int=_time_bits(time.time_ns()) | _VARIANT | random))


def generated_cursor(moment: datetime) -> str:
    """Returns a text that sorts between the generated keys from before and after a moment."""
    return str(uuid.UUID(int=_time_bits(micros_at(moment) * 1_000)))


def _time_bits(nanoseconds: int) -> int:
    milliseconds, rest = divmod(nanoseconds, 1_000_000)
    fraction = rest * 4096 // 1_000_000  # RFC 9562, section 6.2, method 3
    return (milliseconds << 16 | _VERSION | fraction) << 64
