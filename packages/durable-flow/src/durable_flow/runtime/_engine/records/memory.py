"""Estimates the memory of the records that a worker keeps between turns."""

_PER_RECORD = 400  # bytes of memory for each record, besides its value
_COPIES = 3  # a value is in memory both as it was loaded and as it was parsed


def memory_of(records: int, value_bytes: int) -> int:
    """Estimates the bytes that loaded records take in memory, given their `least_size`."""
    return records * _PER_RECORD + _COPIES * value_bytes
