"""`HeldUp`: avoids loading a key's whole backlog again while one request stays open.

Each message wakes the key's workflow, and only the whole history says which turn is the last. But a
turn without a report is the last one. So a process that has seen the turn needs only a few records
next time.

Clauses: [RUN-ENTITY-HELD-UP]
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Never

from durable_core import keys
from durable_core.contract import Checkpointer, Wait
from durable_core.engines.stores import load_at_least
from durable_flow.entities._line.starts import is_request_of, wait_for
from durable_flow.entities._records.forms import PUT_OFF, TURN, Line, Turn, turn_key
from durable_flow.entities._records.roles import ENDING, REPORT
from durable_flow.runtime.history import History

_LONG = 32  # A history with fewer records is simply loaded again: an extra read might be wasted.
_MOST = 1_000  # keys that one process remembers


@dataclass(frozen=True, slots=True)
class _Seen:
    turn: Turn
    of_state: list[str]  # the keys of the records from which `Line.saved` finds the state


class HeldUp:
    """Remembers the open request of each key of one entity that has a long history."""

    def __init__(self) -> None:
        self._seen: dict[str, _Seen] = {}

    def remember(self, line: str, records: History, turn: Turn) -> None:
        """Remembers that the request of `turn` is open. `records` is the key's whole history."""
        if len(every := list(records)) < _LONG:
            return
        if len(self._seen) >= _MOST:
            self._seen = {}  # replace the dict, since removing one entry could race with a thread
        of_turns = [key for key in every if key.startswith((TURN, REPORT, PUT_OFF))]
        self._seen[line] = _Seen(turn, [keys.STARTED, keys.INPUT, *of_turns])

    async def load_for_state(
        self, checkpointer: Checkpointer[Never], line: str
    ) -> Mapping[str, object]:
        """Loads the records that show a key's state, without the backlog if possible."""
        if (seen := self._seen.get(line)) is not None:
            records = await self._read_if_open(checkpointer, line, seen.turn, seen.of_state)
            if records is not None and all(key in records for key in seen.of_state):
                return records
        records = await checkpointer.load(line)
        if (found := Line(records)).turn is not None and found.report is None:
            self.remember(line, records, found.turn)
        return records

    async def wait_on(
        self, checkpointer: Checkpointer[Never], line: str, now: datetime
    ) -> Wait | None:
        """Returns a key's wait if its request is still open, or `None` if it needs a pass."""
        if (seen := self._seen.get(line)) is None:
            return None
        turn = seen.turn
        records = await self._read_if_open(checkpointer, line, turn, [keys.CANCEL, keys.CANCELLED])
        if records is None or (keys.CANCEL in records and keys.CANCELLED not in records):
            return None
        wanted = [keys.STARTED, ENDING, keys.OUTCOME]
        request = await load_at_least(checkpointer, turn["request"], wanted)
        has_ended = ENDING in request or keys.OUTCOME in request
        return wait_for(turn, now) if is_request_of(turn, request) and not has_ended else None

    async def _read_if_open(
        self, checkpointer: Checkpointer[Never], line: str, turn: Turn, wanted: list[str]
    ) -> Mapping[str, object] | None:
        own, report = turn_key(turn), REPORT + turn["ticket"]
        records = await load_at_least(checkpointer, line, [*{own, report, *wanted}])
        if records.get(own) == turn and report not in records:
            return records
        self._seen.pop(line, None)
        return None
