"""How signals are stored, for the engine and for tools that read or copy a history. [RUN-SIGNAL]

`durable_flow.runtime.client._signal` sends them.

A signal is an entry of the inbox that names the wait that it is for. The inbox is the one place
that every store keeps across a restart, atomically, and writes to only while the workflow is
unfinished. When the workflow reaches the wait, the pass records the value under the wait's key.

A restart removes a prefix of the inbox. Where the removal would not leave exactly the unread
signals, the pass first adds a *carrier*: an entry that holds the unread signals of that prefix, and
withdraws the already used signals that follow the prefix.

A *late* signal has no id, and was sent when its key already had a value. Only a later wait of that
iteration may take the signal. A late signal is stored beside an empty carrier, so that a worker
that does not know late signals finds none, and neither passes the carrier to `receive` nor keeps
it. [RUN-SIGNAL-LATE]
"""

from collections.abc import Container, Sequence
from itertools import count

from durable_core.engines.records import CARRIER as _CARRIER
from durable_core.engines.records import (
    History,
    LateSignal,
    Signal,
    count_taken,
    ended_waits,
    holds_signals,
    is_signal,
    life_of,
    signal_of,
    signals_at,
)
from durable_core.engines.values import is_dict, is_list
from durable_core.keys import INBOX, UNTIL
from durable_flow.runtime.history._records import FOR_ENGINE, without_backlog

__all__ = [
    "History",
    "Signal",
    "carrier",
    "holds_signals",
    "is_signal",
    "signals_at",
    "signals_in",
    "unread_signals",
]


def carrier(
    kept: Sequence[Signal], spent: Sequence[Signal] = (), life: object = None
) -> dict[str, object]:
    """Returns an inbox entry that carries the signals in `kept` across a restart.

    The entry also withdraws the signals in `spent`, once the iteration with the id `life` has
    ended.
    """
    messages = [{**signal.as_message(), "origin": signal.origin} for signal in kept]
    return {_CARRIER: messages, "spent": [signal.origin for signal in spent], "life": life}


class _SignalIndex:
    """The signals of the current iteration, read or not. It reads each entry of the inbox once."""

    def __init__(self) -> None:
        self.by_origin: dict[str, Signal] = {}
        self._by_key: dict[str, dict[str, Signal]] = {}

    def add(self, records: History, entry: str) -> None:
        """Adds the signals in an inbox entry to the index. Entries have to come in key order."""
        for signal in signals_at(records, entry):
            if self.by_origin.setdefault(signal.origin, signal) is signal:
                self._by_key.setdefault(signal.key, {})[signal.origin] = signal
        for origin in _withdrawn_at(records, entry):
            if (spent := self.by_origin.pop(origin, None)) is not None:
                del self._by_key[spent.key][origin]

    def of(self, key: str) -> list[Signal]:
        """Returns the signals for the first wait under a key, oldest first."""
        return [signal for signal in self._all_of(key) if not isinstance(signal, LateSignal)]

    def for_wait(self, records: History, name: str) -> list[Signal]:
        """Returns the signals that the wait of this name may take, oldest first."""
        key = signal_of(name)
        if key == name:
            return self.of(key)
        if not (signals := self._all_of(key)):
            return []
        taken = count_taken(records, _positions(records), signals, ended_waits(records, key))
        return signals[taken:]

    def _all_of(self, key: str) -> list[Signal]:
        signals = self._by_key.get(key, {})
        return [signals[origin] for origin in sorted(signals)]


def _withdrawn_at(records: History, entry: str) -> list[str]:
    """Returns the original keys of the used signals that an earlier iteration's entry withdraws."""
    stored = records[entry]
    if not is_dict(stored) or not is_list(spent := stored.get("spent")):
        return []
    return [] if stored.get("life") == life_of(records) else list(map(str, spent))


def signals_in(records: History) -> list[Signal]:
    """Returns the signals of the current iteration, oldest first, read or not."""
    index = _index_of(records)
    return [index.by_origin[origin] for origin in sorted(index.by_origin)]


def _signals_for_wait(records: History, name: str) -> list[Signal]:  # pyright: ignore[reportUnusedFunction]
    """Returns the signals that the wait of this name may take, oldest first."""
    return _index_of(records).for_wait(records, name)


def _index_of(records: History) -> _SignalIndex:
    index = _SignalIndex()
    for entry in sorted(key for key in without_backlog(records) if key.startswith(INBOX)):
        if holds_signals(records, entry):
            index.add(records, entry)
    return index


def unread_signals(records: History, read: Container[str]) -> list[Signal]:
    """Returns the undelivered signals. `read` has the keys whose values the workflow has read.

    Signals for the engine do not count, and neither do signals that a restart discards.
    """
    return _untaken_signals(records, read)[0]


def _untaken_signals(
    records: History, read: History | Container[str]
) -> tuple[list[Signal], list[Signal]]:
    """Returns the signals that a restart keeps, and those that only a later wait could take."""
    by_key: dict[str, list[Signal]] = {}
    for signal in signals_in(records):
        if signal.key not in FOR_ENGINE:
            by_key.setdefault(signal.key, []).append(signal)
    positions = _positions(records) if by_key else {}
    unread: list[Signal] = []
    surplus: list[Signal] = []
    for key, signals in by_key.items():
        # Every signal before the last one that a wait took was also taken, or had a wrong type.
        taken = count_taken(records, positions, signals, ended_waits(read, key))
        for signal in signals[taken:]:
            if signal.has_id or key not in read:
                is_kept = not isinstance(signal, LateSignal)
            else:  # a duplicate, unless the wait timed out without taking this signal
                has_timed_out = not taken and UNTIL + key in records
                is_kept = has_timed_out and positions[signal.entry] < positions[key]
            (unread if is_kept else surplus).append(signal)
    return sorted(unread, key=lambda signal: signal.origin), surplus


def _positions(records: History) -> dict[str, int]:
    return dict(zip(without_backlog(records), count()))
