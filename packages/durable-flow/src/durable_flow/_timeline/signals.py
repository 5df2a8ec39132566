"""Shows signals as the answers of the waits that have taken them."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import cast

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.contract import Written
from durable_core.engines.records import ended_waits
from durable_flow.runtime._interface.histories import Inspection
from durable_flow.runtime.history.messages import message_in
from durable_flow.runtime.history.signals import Signal, is_signal


def signals_as_answers(history: Mapping[str, Written]) -> Mapping[str, Written]:
    """Returns a history in which the first signal for each wait looks like a client's answer.

    A signal that came after its wait had ended, and that no later wait took, gets a row of its own.
    """
    shown = {
        key: _unwrapped(written) if key.startswith(keys.INBOX) else written
        for key, written in history.items()
        if not (key.startswith(keys.INBOX) and is_signal(written.value))
    }
    if len(shown) == len(history):
        return shown
    values = {key: written.value for key, written in history.items()}
    inspection = Inspection(values)
    signals = inspection.signals
    waits = _EndedWaits(values, {signal.key for signal in signals})
    for signal in reversed(signals):
        if signal.key not in history:
            shown[signal.key] = Written(signal.value, history[signal.entry].at)
        if (name := waits.first_with_value_of(signal, after=signal.entry)) is not None:
            shown[name] = replace(history[name], token=None, worker="")
    for signal in reversed(inspection.late_signals):
        if waits.first_with_value_of(signal) is None:
            shown[f"{signal.key} (late signal)"] = Written(signal.value, history[signal.entry].at)
    return shown


class _EndedWaits:
    """Finds waits by their answers, without comparing each signal with each wait."""

    def __init__(self, values: Mapping[str, object], signal_keys: Iterable[str]) -> None:
        self._values = values
        self._positions = {key: position for position, key in enumerate(values)}
        self._names = defaultdict[tuple[str, Hashable], list[str]](list)
        for key in signal_keys:
            for name in ended_waits(values, key):
                self._names[key, _fingerprint(values[name])].append(name)

    def first_with_value_of(self, signal: Signal, after: str | None = None) -> str | None:
        """Returns the first wait whose answer equals a signal, and follows the record `after`."""
        names = self._names[signal.key, _fingerprint(signal.value)]
        position_of = self._positions.__getitem__
        first = 0 if after is None else bisect_right(names, position_of(after), key=position_of)
        for index in range(first, len(names)):
            if is_same_value(self._values[names[index]], signal.value):
                return names[index]
        return None


def _fingerprint(value: object) -> Hashable:
    """Returns a hashable key that is the same for equal values, and seldom for unequal ones."""
    if isinstance(value, dict):
        members = cast("Mapping[Hashable, object]", value)  # the keys of any dict are hashable
        return frozenset((name, _fingerprint(member)) for name, member in members.items())
    if isinstance(value, list | tuple):
        return tuple(map(_fingerprint, cast("Sequence[object]", value)))  # of any items
    return value if isinstance(value, str | int | float) else None


def _unwrapped(message: Written) -> Written:
    """Returns a message as its sender gave it, without the wrapper of `ask` or `start=`."""
    return replace(message, value=message_in(message.value))
