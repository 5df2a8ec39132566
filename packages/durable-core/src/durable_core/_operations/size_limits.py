"""Finds and sets the size limits of a store, and counts what an inbox holds. [RUN-SIZE]"""

from typing import cast

from durable_core import keys
from durable_core.backend.sizes import SizeLimits
from durable_core.codec import coding_of
from durable_core.errors import Misconfigured
from durable_core.history.signals import History, holds_signals, unread_signals

_DEFAULT = SizeLimits()


def set_limits(store: object, limits: SizeLimits, /) -> None:
    """Sets the size limits of a store that was not made by `open`.

    The limits apply to the writes of this store object, so pass the same limits to workers and
    clients.

    Args:
        store: The store.
        limits: The limits.

    Raises:
        Misconfigured: The store does not encode values with `durable_core.codec.Coding`.

    Example:
        ```python
        set_limits(store, SizeLimits(value=10_000_000))
        ```
    """
    if not isinstance(cast("object", limits), SizeLimits):
        raise TypeError(f"limits must be a SizeLimits, not {type(limits).__name__}")
    coding = coding_of(store)
    if coding is None:
        raise Misconfigured(
            f"{type(store).__name__} does not encode with durable_core.codec.Coding, so it cannot "
            "have size limits"
        )
    coding.limits = limits


def limits_of(store: object) -> SizeLimits:
    """Returns the limits of a store or a checkpointer, or else the defaults."""
    coding = coding_of(store)
    return _DEFAULT if coding is None else coding.limits


def last_read(records: History) -> str:
    """Returns the key of the last message that was read, or an empty text."""
    reads = (records[key] for key in records if key.startswith(keys.READ))
    return max((read for read in reads if isinstance(read, str)), default="")


def count_unread(records: History) -> int:
    """Returns how many messages come after the last message read."""
    last = last_read(records)
    later = (key for key in records if key.startswith(keys.INBOX) and key > last)
    return sum(not (keys.REFUSED + key in records or holds_signals(records, key)) for key in later)


def count_unread_signals(records: History) -> int:
    """Returns how many signals have not become the answer of a wait."""
    return len(unread_signals(records, read=set(records)))
