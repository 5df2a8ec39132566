"""Turns what `lua/export.lua` returns for a workflow into rows.

`lua/include/records.lua` and `claims.lua` say what the fields hold.
"""

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import cast

from durable_core.backend.microseconds import micros_at
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_core.keys import OUTCOME, inbox_key
from durable_redis._coding import entry_number, parts, tags_in, text
from durable_redis._connection import Reply
from durable_redis._listed import APART, decode_report
from durable_redis.copying import _keys

type Row = tuple[object, ...]
type Rows = dict[str, list[Row]]  # by kind

_LATEST = micros_at(datetime.max.replace(tzinfo=UTC))

AHEAD = b"\0a"
_MESSAGES, _GONE, _LAST, _TAGGED = b"\0n", b"\0g", b"\0l", b"\0#"
_SENT = b"\0s"
# The fields of senders' `once` ids. Others with `_SENT` are the store's own, for retries and
# checks.
_SENT_ONCE = _SENT + b"o"
_KNOWN_NOTES = {AHEAD, _MESSAGES, _GONE, _LAST, _TAGGED, b"\0f", b"\0z", b"\0d"}
_KNOWN_IN_CLAIM = set(b"t l u a n g o p b z e w q k kd h x dn dc rn".split())


class StoredWorkflow:
    """A workflow, or another id with a claim or a stream, such as a counter of `start_next`."""

    def __init__(self, reply: Reply) -> None:
        name, records, notes, claim, entries, tags, moved, pending, expires = parts(reply)
        self.id = text(name)
        self.expires = bool(expires)
        self._records = cast("list[bytes]", records)  # LRANGE returns a list of bytes
        self._notes = _fields(notes)
        self._claim = _fields(claim)
        self._entries = parts(entries)
        self._tags = tags_in(tags) if tags and _TAGGED in self._notes else {}
        self._moved = int(float(text(moved))) % APART if moved else 0
        self._pending = score(pending) if pending else None
        self._last_write = int(self._notes.get(_LAST, 0))
        self._queue = _keys.parse(self._claim.get(b"z", b"")).name or None
        self._keys = {record.partition(b"\0")[0].decode() for record in self._records}
        self._senders = {
            inbox_key(int(number)): field.removeprefix(_SENT_ONCE).decode()
            for field, number in self._notes.items()
            if field.startswith(_SENT_ONCE)
        }

    def rows(self) -> Rows:
        """Returns the workflow's rows, by kind.

        Raises: `Misconfigured` for a torn step, `SchemaMismatch` for an unknown field.
        """
        self._check_fields()
        return {
            "record": list(self._record_rows()),
            "sent": list(self._sent_rows()),
            "claim": list(self._claim_rows()),
            "priority": list(self._priority_rows()),
            "tag": [(self.id, name, value) for name, value in self._tags.items()],
            "entry": list(self._entry_rows()),
        }

    def _check_fields(self) -> None:
        unknown = [one for one in self._notes.keys() - _KNOWN_NOTES if not one.startswith(_SENT)]
        unknown += [one for one in self._claim if one.partition(b":")[0] not in _KNOWN_IN_CLAIM]
        if unknown:
            raise SchemaMismatch(
                f"workflow {self.id!r} has the field {unknown[0]!r}, which this copy does not "
                "know: upgrade durable-redis"
            )

    def _record_rows(self) -> Iterator[Row]:
        for position, record in enumerate(self._records, 1):
            name, about, encoding = record.split(b"\0", 2)
            at, took, token, worker = about[1:].split(b" ", 3)
            key = name.decode()
            value = self._value(key, about[:1], encoding)
            made = int(at), optional_number(took), optional_number(token), worker.decode() or None
            yield self.id, position, key, value, *made, self._senders.get(key)

    def _sent_rows(self) -> Iterator[Row]:
        """Yields the ids of the messages that a restart has removed, and the highest inbox key.

        Redis does not store when each was removed, so they get the time of the last write.
        """
        if _GONE in self._notes and _MESSAGES in self._notes:
            # the migration from format 1 appends ".0"
            last = self._notes[_MESSAGES].removesuffix(b".0")
            yield self.id, "", inbox_key(int(last)), None
            for key, once in self._senders.items():
                if key not in self._keys:
                    yield self.id, once, key, self._last_write

    def _claim_rows(self) -> Iterator[Row]:
        claim = self._claim
        is_in_use = self._records or self._entries or claim.get(b"p")
        if b"t" not in claim or not is_in_use:
            return
        moved = self._moved or int(claim.get(b"g", self._last_write))
        worker = claim.get(b"o", b"").decode() or None
        ended, reason, waiting = decode_report(claim.get(b"p"))
        waits = [(one.kind, one.key, one.due and one.due.isoformat(), one.type) for one in waiting]
        waits_as_json = json.dumps(waits, ensure_ascii=False) if waits else None
        failed = None if reason is None or ended is None else micros_at(ended)
        failure = reason, claim.get(b"b", b"").decode(), failed
        yield self.id, int(claim[b"t"]), moved, worker, waits_as_json, self._queue, *failure

    def _priority_rows(self) -> Iterator[Row]:
        if AHEAD in self._notes:
            queue = None if self._pending is None else self._queue
            yield self.id, int(self._notes[AHEAD]), queue, self._pending

    def _entry_rows(self) -> Iterator[Row]:
        numbers = [entry_number(entry) for entry in self._entries]
        if numbers and OUTCOME not in self._keys:
            # Numbers have gaps here, and Postgres trims a stream by subtracting from the last
            # number. So a stream that may grow is renumbered, and keeps only its last number.
            end = numbers[-1] + 1
            numbers = list(range(end - len(numbers), end))
        for number, entry in zip(numbers, self._entries, strict=True):
            _, fields = parts(entry)
            name, about, marked = _fields(fields)[b"e"].split(b"\0", 2)
            at, token = about.split(b" ")
            step = name.decode()
            value = self._value(step, marked[:1], marked[1:])
            yield self.id, number, int(at), step, int(token), value

    def _value(self, key: str, mark: bytes, encoding: bytes) -> str | bytes:
        if mark == b"t":
            raise Misconfigured(
                f"step {key!r} of workflow {self.id!r} is torn, which only Redis can store: repair "
                "the step or delete the workflow"
            )
        return encoding.decode() if mark == b" " else encoding


def _fields(reply: Reply) -> dict[bytes, bytes]:
    words = cast("list[bytes]", reply)  # in a script, HGETALL returns a flat list
    return dict(zip(words[::2], words[1::2], strict=True))


def optional_number(digits: Reply) -> int | None:
    """Parses a field that may be empty or missing."""
    return int(text(digits)) if digits else None


def score(reply: Reply) -> int:
    """Parses a score. It is a double, and so the last possible time is rounded up."""
    return min(int(float(text(reply))), _LATEST)
