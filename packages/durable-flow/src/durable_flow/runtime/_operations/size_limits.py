"""Finds the size limits of a store, and counts what an inbox holds. [RUN-SIZE]"""

from durable_core import keys
from durable_core.backend.sizes import SizeLimits
from durable_core.codec import coding_of
from durable_flow.runtime.history.signals import History, holds_signals, unread_signals

_DEFAULT = SizeLimits()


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
