"""`jitter=`: a schedule whose clock runs behind the store's by a fixed offset.

All of its rules then hold unchanged, and a run is started only when it may begin. A delayed start
would count as running instead, so "skip" and "cancel" would hit runs that do not overlap.
"""

from datetime import timedelta
from hashlib import sha256

from durable_core.errors import shortened

_LONGEST = timedelta(days=366)


def offset_of(name: str, jitter: timedelta | None) -> timedelta:
    """Returns how long after its due time each regular run of a schedule is started."""
    if not jitter:
        return timedelta(0)
    fraction = int.from_bytes(sha256(name.encode()).digest()[:4]) / 2**32
    return jitter * fraction


def checked_jitter(owner: str, jitter: object) -> timedelta | None:
    """Returns `None` for no jitter. Raises: `TypeError`, `ValueError`."""
    if jitter is None:
        return None
    if not isinstance(jitter, timedelta):
        raise TypeError(
            f"{owner} has jitter={shortened(jitter)}: write jitter=timedelta(minutes=5)"
        )
    if not timedelta(0) <= jitter <= _LONGEST:
        raise ValueError(
            f"the jitter of {owner} must be from zero to {_LONGEST.days} days, and not {jitter}"
        )
    return jitter or None
