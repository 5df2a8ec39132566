"""The records of one workflow as an immutable value that is cheap to grow."""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from heapq import nlargest

from durable_core.keys import INBOX, inbox_number


@dataclass(frozen=True, slots=True)
class Record:
    """One record: `value` is an encoding, or `Torn`, and `once` the sender's id of a message.

    `took`, `token` and `worker` are as in `Written`.
    """

    key: str
    value: object
    at: datetime
    once: str | None = None
    took: timedelta | None = None
    token: int | None = None
    worker: str = ""


class _Log:
    """The append-only list that several `Records` values share.

    Each of them sees only as many items as its own length.
    """

    __slots__ = ("entries", "index", "items", "onces")

    # No case: `items` is non-empty only after `mend`, or when an older `Records` value grows.
    def __init__(self, items: list[Record]) -> None:
        self.items: list[Record] = items
        self.index: dict[str, int] = {record.key: position for position, record in enumerate(items)}
        self.entries: list[int] = [  # the positions of the messages in `items`
            position for position, record in enumerate(items) if record.key.startswith(INBOX)
        ]
        self.onces: dict[str, int] = {
            record.once: position
            for position, record in enumerate(items)
            if record.once is not None
        }


class Records(Mapping[str, object]):
    """Every key with its encoding, in first-recorded order.

    A value: nothing changes it, and equal ones hash equal. Growing the latest one is O(1) and
    shares what is there; growing an older one copies. It may be read from any thread while another
    grows it. `inbox` is the highest number of an inbox key, or zero.
    """

    __slots__ = ("_hash", "_length", "_log", "inbox")

    def __init__(
        self, log: _Log | None = None, length: int = 0, inbox: int = 0, hashed: int = 0
    ) -> None:
        self._log = _Log([]) if log is None else log
        self._length = length
        self._hash = hashed
        self.inbox: int = inbox

    def __repr__(self) -> str:
        return f"<{self._length} records>"

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[str]:
        return (record.key for record in self.since(0))

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str) and self._log.index.get(key, self._length) < self._length

    def __getitem__(self, key: str) -> object:
        return self.record(key).value

    # No case: only the search for a linearization compares states.
    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Records):
            return NotImplemented
        if self._length != other._length or self._hash != other._hash:
            return False
        return self._log is other._log or self.since(0) == other.since(0)

    # No case: only the search for a linearization hashes states.
    def __hash__(self) -> int:
        return self._hash

    def record(self, key: str) -> Record:
        """Returns the record of a key. Raises: `KeyError`."""
        position = self._log.index[key]
        # No case: callers ask only for a key that they have found.
        if position >= self._length:
            raise KeyError(key)
        return self._log.items[position]

    def since(self, skip: int) -> Sequence[Record]:
        """Returns all but the first `skip` records."""
        return self._log.items[skip : self._length]

    def excerpt(self, keys: Sequence[str], texts: Sequence[str], last: int) -> Sequence[Record]:
        """Returns the records under `keys`, the entries that contain a text, and the last ones."""
        log = self._log
        count = bisect_left(log.entries, self._length)
        entries = [log.items[position] for position in log.entries[:count] if texts or last]
        wanted = {key for key in keys if key in self}
        wanted.update(nlargest(last, (entry.key for entry in entries)))
        for text in texts:
            wanted.update([entry.key for entry in entries if text in str(entry.value)])
        return [self.record(key) for key in sorted(wanted, key=log.index.__getitem__)]

    def sent(self, once: str) -> Record | None:
        """Returns the message that was sent with the id `once`, if there is one."""
        position = self._log.onces.get(once, self._length)
        return self._log.items[position] if position < self._length else None

    def with_record(self, record: Record) -> Records:
        """Returns a new value with one more record, whose key must be new."""
        log = self._log
        # No case: an older value grows only if a caller continues from an earlier state.
        if not self._length or len(log.items) != self._length:
            log = _Log(log.items[: self._length])
        log.items.append(record)
        log.index[record.key] = self._length
        if record.key.startswith(INBOX):
            log.entries.append(self._length)
        if record.once is not None:
            log.onces[record.once] = self._length
        inbox = (
            max(self.inbox, inbox_number(record.key))
            if record.key.startswith(INBOX)
            else self.inbox
        )
        return Records(log, self._length + 1, inbox, hash((self._hash, record.key)))

    def with_value(self, key: str, value: object) -> Records:
        """Returns a copy with another value under an existing key, at its position and time."""
        items = list(self.since(0))
        position = self._log.index[key]
        items[position] = replace(items[position], value=value)
        return Records(_Log(items), self._length, self.inbox, self._hash)
