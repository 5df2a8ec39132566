"""`EventLog`: the records of `_engine_events`, by the names that the workflow gave its calls."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from durable_core._values.plain_form import is_list
from durable_core.history import _engine_events as events
from durable_core.history._records import History


class Withdrawal(NamedTuple):
    """A `void`, and the key of its record."""

    key: str
    void: events.Void

    @property
    def is_by_worker(self) -> bool:
        """Whether the worker retries a step. Otherwise somebody has retried or cancelled."""
        return self.void.due is not None


@dataclass(slots=True)
class LoggedEnding:
    """An ending, the key of its record, and what has withdrawn it since, if anything."""

    key: str
    ending: events.Ending
    withdrawal: Withdrawal | None = None

    @property
    def is_retried_by_worker(self) -> bool:
        """Whether it is only a failed attempt, on which the workflow has not acted."""
        return self.withdrawal is not None and self.withdrawal.is_by_worker


def events_in(record: object) -> Iterator[events.Event]:
    """Yields the events of a record, but for those that only a later release knows."""
    for item in record if is_list(record) else ():
        with suppress(ValueError):
            yield from events.read_events([item])


class EventLog:
    """Reads each record of events once, and only when it is asked. It finds new ones too."""

    def __init__(self, records: History) -> None:
        self._records = records
        self._count = 0
        self._by_call = defaultdict[str, list[LoggedEnding | Withdrawal]](list)
        self._by_record = defaultdict[str, list[LoggedEnding | Withdrawal]](list)
        self._standing: dict[str, LoggedEnding] = {}  # by the names in the events
        self._left_to_retry: Collection[str] = ()
        self._positions: dict[str, int] = {}

    def of_call(self, call: str) -> Sequence[LoggedEnding | Withdrawal]:
        """Returns the endings of all calls with a name, and their withdrawals, oldest first."""
        self._catch_up()
        return self._by_call.get(call, ())

    def in_record(self, key: str) -> Sequence[LoggedEnding | Withdrawal]:
        """Returns the endings and the withdrawals under a key."""
        self._catch_up()
        return self._by_record.get(key, ())

    def endings(self, call: str) -> list[LoggedEnding]:
        """Returns the endings of all calls with a name, withdrawn or not."""
        return [one for one in self.of_call(call) if isinstance(one, LoggedEnding)]

    def last_ending(self, call: str) -> LoggedEnding | None:
        """Returns the ending of the latest call with a name, unless that is open again."""
        logged = self.of_call(call)
        return logged[-1] if logged and isinstance(logged[-1], LoggedEnding) else None

    def is_withdrawn(self, call: str, key: str) -> bool:
        """Returns whether a withdrawal of a call follows one of its other records."""
        withdrawals = [one for one in self.of_call(call) if isinstance(one, Withdrawal)]
        return bool(withdrawals) and self.position(withdrawals[-1].key) > self.position(key)

    def is_caught(self, logged: LoggedEnding) -> bool:
        """Returns whether an ending is an exception that no plain retry withdraws, or has."""
        if not isinstance(logged.ending, events.Raised) or logged.withdrawal is not None:
            return False
        return not self.is_left_to_retry(logged)

    def is_left_to_retry(self, logged: LoggedEnding) -> bool:
        """Returns whether the workflow has failed, and a plain retry would withdraw an ending."""
        self._catch_up()
        return logged.ending.call in self._left_to_retry

    def position(self, key: str) -> int:
        """Returns where a record stands in the history."""
        if key not in self._positions:
            self._positions = {one: position for position, one in enumerate(self._records)}
        return self._positions[key]

    def _catch_up(self) -> None:
        while (key := events.events_key(self._count + 1)) in self._records:
            found = list(events_in(self._records[key]))
            self._count += 1
            for event in found:
                if isinstance(event, events.Void):
                    self._withdraw(Withdrawal(key, event))
                elif isinstance(event, events.Stop):
                    self._left_to_retry = () if event.refusal else event.calls
                elif isinstance(event, events.Ending):
                    self._add(LoggedEnding(key, event))

    def _add(self, logged: LoggedEnding) -> None:
        if self._standing.setdefault(logged.ending.call, logged) is logged:
            self._by_call[events.key_of(logged.ending.call)].append(logged)
            self._by_record[logged.key].append(logged)

    def _withdraw(self, withdrawal: Withdrawal) -> None:
        self._by_record[withdrawal.key].append(withdrawal)
        self._left_to_retry = ()
        for name in withdrawal.void.calls:
            self._by_call[events.key_of(name)].append(withdrawal)
            if (logged := self._standing.pop(name, None)) is not None:
                logged.withdrawal = withdrawal
