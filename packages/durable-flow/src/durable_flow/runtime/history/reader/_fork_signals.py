"""Chooses the signals that a fork begins with. [RUN-FORK-WAIT]"""

from collections import defaultdict
from collections.abc import Mapping

from durable_core import keys
from durable_core.engines.records import LateSignal, signal_of
from durable_flow.runtime.history.signals import (
    Signal,
    _untaken_signals,  # pyright: ignore[reportPrivateUsage]
    carrier,
    is_signal,
    signals_in,
)


def keep_pending_signals(
    taken: Mapping[str, object], copied: dict[str, object], before: str
) -> None:
    """Removes the copied signals that no wait could take, and the signals for the fork point.

    If a key has a pending signal, its earlier signals stay too, each in its position. A later wait
    finds its signal by counting those that the recorded waits have taken. [RUN-AWAIT-AGAIN]
    """
    unread, late = _untaken_signals(taken, taken)
    pending = {signal.key for signal in (*unread, *late)} - {signal_of(before)}
    by_entry: defaultdict[str, list[Signal]] = defaultdict(list)
    for signal in signals_in(taken):
        if signal.key in pending:
            by_entry[signal.entry].append(signal)
    entries = [key for key in copied if key.startswith(keys.INBOX) and is_signal(copied[key])]
    for entry in entries:
        signals = by_entry[entry]
        if not signals:
            del copied[entry]
        elif isinstance(signals[0], LateSignal):
            copied[entry] = signals[0].as_entry(None)  # a fork is in its first iteration
        else:
            copied[entry] = carrier(signals)
