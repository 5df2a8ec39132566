"""Reads an amount of memory, as people type it."""

import re

from durable_flow.inputs._lengths import check_length

_SIZE = re.compile(r"(\d+(?:\.\d+)?|\.\d+)\s*(?:([kmgt])(i?)b?|b)", re.I)
_POWERS = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4}


def parse_size(text: str) -> int:
    """Reads a size such as `500MB`, `1.5 GB` or `512Mi`, and returns the bytes.

    Raises:
        ValueError: The text is no size, or has no unit: Celery counts kilobytes, and Docker bytes.
    """
    typed = text.strip()
    check_length(typed, "a size")
    if re.fullmatch(r"[\d.]+", typed):
        raise ValueError(f"{typed!r} has no unit: write {typed}KB, {typed}MB or {typed}GB")
    if re.match(r"\d+,\d", typed):
        raise ValueError(
            f"{typed!r} is ambiguous, because the comma may separate decimals or thousands: write "
            "1.5GB or 1500MB"
        )
    if (size := _SIZE.fullmatch(typed)) is None:
        raise ValueError(f"{typed!r} is not a size: write 500MB, 1.5GB or 512MiB")
    number, prefix, binary = size.groups("")
    unit: int = (1024 if binary else 1000) ** _POWERS[prefix.lower()]
    return round(float(number) * unit)
