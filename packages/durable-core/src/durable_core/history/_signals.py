"""How a signal is stored, and which wait takes it.

A signal is an entry of the inbox that names a wait. When the workflow asks, the pass records the
value under the name of that wait. A *late* signal was sent when its key had an answer, so only a
later wait may take it.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate
lazy import hashlib

from durable_core._values.copies import copy_of
from durable_core._values.plain_form import is_dict, is_list, is_same_value
from durable_core.contract import Value
from durable_core.errors import NotParsed
from durable_core.history._formats import History
from durable_core.keys import LIFE
from durable_core.parsing import Parser, parsed

SIGNAL = "durable:signal"
"""In an entry of the inbox: the key of the wait that the entry answers."""
CARRIER = "durable:signals"
"""The key of a *carrier*: an inbox entry with a list of signals that outlive a restart.

The entry of a late signal has this key too, with an empty list.
"""
_LATE = "durable:late"


class Signal(Value):
    """A value for a wait.

    Attributes:
        key: The key of the wait.
        value: What was sent.
        has_id: Whether the sender gave `once`.
        origin: The key under which the signal entered the inbox.
        entry: The key that holds the signal, which is `origin` or a carrier's key.
    """

    key: str
    value: object
    has_id: bool
    origin: str = ""
    entry: str = ""

    def as_message(self) -> dict[str, object]:
        """Returns the entry for the inbox."""
        return {SIGNAL: self.key, "value": self.value, "has_id": self.has_id}


class LateSignal(Signal):
    """A signal for a key that has an answer. Only a later wait of this iteration gets it."""

    def as_entry(self, life: object) -> dict[str, object]:
        """Returns the entry for the inbox. `life` is the iteration's record `LIFE`, if any."""
        return {CARRIER: [], _LATE: self.key, "value": self.value, "life": life}


def is_signal(message: object) -> bool:
    """Returns whether an inbox value is a signal or a carrier, which `receive` skips."""
    return is_dict(message) and (SIGNAL in message or CARRIER in message)


def holds_signals(records: History, entry: str) -> bool:
    """Returns whether an entry of the inbox is a signal or a carrier."""
    try:
        return is_signal(records[entry])
    except NotParsed:  # treated as a message, whose reader gets this error
        return False


def signals_at(records: History, entry: str) -> list[Signal]:
    """Returns the signals that one entry of the inbox holds."""
    stored = records[entry] if holds_signals(records, entry) else None
    if is_dict(stored) and isinstance(key := stored.get(_LATE), str):
        is_current = stored.get("life") == life_of(records)
        return [LateSignal(key, stored.get("value"), False, entry, entry)] if is_current else []
    carried = stored.get(CARRIER) if is_dict(stored) else None
    signals: list[Signal] = []
    for message in carried if is_list(carried) else (stored,):
        if is_dict(message) and isinstance(key := message.get(SIGNAL), str):
            origin = str(message.get("origin", entry))
            has_id = bool(message.get("has_id"))
            signals.append(Signal(key, message.get("value"), has_id, origin, entry))
    return signals


def texts_of(key: str | None) -> tuple[str, ...]:
    """Returns the texts to search an inbox for, to find the signals for a key, or with `None` all.

    Each carrier counts, since a carrier may withdraw a signal without naming the signal's key.
    """
    return SIGNAL if key is None else key, CARRIER


def life_of(records: History) -> object:
    return records[LIFE] if LIFE in records else None


def count_taken(
    records: History, positions: Mapping[str, int], signals: Sequence[Signal], waits: Sequence[str]
) -> int:
    """Returns how many of a key's signals are used up: all up to the last that answered a wait."""
    taken = 0
    # `earliest[n]` is the least position of signal n and all later ones. It ends the search early
    # for a wait that timed out before they arrived.
    backwards = (positions[signal.entry] for signal in reversed(signals))
    earliest = list(accumulate(backwards, min))[::-1]
    for name in waits:
        for number in range(taken, len(signals)):
            if earliest[number] > positions[name]:
                break
            came_in_time = positions[signals[number].entry] < positions[name]
            if came_in_time and is_same_value(signals[number].value, records[name]):
                taken = number + 1
                break
    return taken


def signal_id(*parts: object) -> str:
    """Returns the `once` of a signal, by which the store keeps one of several repeats."""
    return f"signal:{hashlib.sha256(repr(parts).encode()).hexdigest()}"


def first_readable(
    workflow: str, key: str, returns: Parser[object], signals: Iterable[Signal]
) -> Signal | None:
    """Returns the oldest signal that a wait can read, if any.

        await run.awaiting("amount", int)  # was sent "five", and then 5

    If there are only other signals, this function raises `NotParsed`. Nothing is recorded then,
    so that a corrected signal counts. Test: `test_a_mistyped_signal_can_be_corrected`.
    """
    refused: NotParsed | None = None
    for signal in signals:
        try:
            parsed(workflow, key, returns, copy_of(signal.value))
        except NotParsed as error:
            refused = error
        else:
            return signal
    if refused is not None:
        reason = f"{refused.reason}. It was sent as a signal: send a corrected one"
        raise NotParsed(workflow, key, refused.stored, reason)
    return None
