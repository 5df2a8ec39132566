"""`Arrivals`: when the waiting messages of a line have reached the store.

Only `history` has these times, and it reads the whole backlog. So a line reads it once for many
messages, and keeps their times in one text, which takes no Python calls to load.
Test: `test_a_message_makes_as_many_calls_behind_any_backlog`.
"""

from datetime import datetime
from functools import partial

from durable_core import keys
from durable_core._flow.engine import Records
from durable_core.errors import Fenced
from durable_flow._history.entities import ARRIVALS, Line

_MOST = 1_000  # messages whose times are kept
_FEW = 4  # messages, for which another `history` costs no more than a record


class Arrivals:
    """The known times of one pass, as a text such as ` 7=2030-01-01T00:00:00+00:00 8=...`."""

    def __init__(self, records: Records) -> None:
        self._records = records

    async def of(self, line: Line, entry: str) -> datetime:
        """Returns when the first waiting message has arrived."""
        known = self.from_entry(line, entry) or await self._read(line, entry)
        first, _, _ = known[1:].partition(" ")
        return datetime.fromisoformat(first.partition("=")[2])

    def from_entry(self, line: Line, entry: str) -> str:
        """Returns the known times from a message on, or an empty text if that one is unknown."""
        records = self._records
        noted = [key for key in records.without_backlog() if key.startswith(ARRIVALS)]
        if noted:
            known = str(records[noted[-1]])
        else:
            memory = line.memory()
            known = "" if memory is None else memory.get("arrivals", "")
        position = known.find(f" {keys.inbox_number(entry)}=")
        return "" if position < 0 else known[position:]

    async def _read(self, line: Line, entry: str) -> str:
        records = self._records
        read = partial(records.checkpointer.history, records.workflow)
        history = await records.claim.insist(None, read)
        if entry not in history:  # the key was deleted
            raise Fenced(records.workflow, records.claim.holder.token)
        waiting = [key for key in records.entries(line.handled)[:_MOST] if key in history]
        known = "".join(
            f" {keys.inbox_number(key)}={history[key].at.isoformat()}" for key in waiting
        )
        if len(waiting) > _FEW:
            await records.note(ARRIVALS + entry, known)
        return known
