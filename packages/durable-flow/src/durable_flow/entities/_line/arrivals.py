"""`Arrivals`: when the waiting messages of a key have reached the store.

Only the store's `history` has these times, and it reads the whole backlog. So the key's workflow
reads it once for many messages, and stores their times in one string, which takes no Python calls
to load.

Test: `test_a_message_makes_as_many_calls_behind_any_backlog`.
"""

from collections.abc import Mapping
from datetime import datetime
from functools import partial
from itertools import takewhile

from durable_core import keys
from durable_core.contract import Written
from durable_core.errors import Fenced
from durable_flow.entities._records.forms import ARRIVALS, Line
from durable_flow.runtime.hooks.note import Notes

_MOST = 1_000  # the most messages whose arrival times are stored
# For up to this many messages, reading `history` again costs no more than storing their times.
_FEW = 4


class Arrivals:
    """The arrival times that one pass knows, stored as ` 7=2030-01-01T00:00:00+00:00 8=...`."""

    def __init__(self, records: Notes) -> None:
        self._records = records
        self._history: Mapping[str, Written] = {}  # empty until this pass reads the history

    async def of(self, line: Line, entry: str) -> datetime:
        """Returns when the first waiting message has arrived."""
        if known := self.known(line, [entry]):
            return known[0]
        records = self._records
        read = partial(records.checkpointer.history, records.workflow)
        self._history = await records.claim.insist(None, read)
        if entry not in self._history:  # the key was deleted
            raise Fenced(records.workflow, records.claim.holder.token)
        return self._history[entry].at

    def known(self, line: Line, waiting: list[str]) -> list[datetime]:
        """Returns the arrival times of the first waiting messages that need no store call."""
        if waiting[0] in self._history:
            return [self._history[key].at for key in takewhile(self._history.__contains__, waiting)]
        pairs = self._stored(line, waiting[0]).split(" ", len(waiting) + 1)[1 : len(waiting) + 1]
        return [datetime.fromisoformat(pair.partition("=")[2]) for pair in pairs]

    def as_text(self, line: Line) -> str:
        """Returns the known times of the waiting messages, for a later pass."""
        waiting = self._records.entries(line.handled)[:_MOST]
        if not waiting:
            return ""
        if waiting[0] not in self._history:
            return self._stored(line, waiting[0])
        pairs = zip(waiting, self.known(line, waiting), strict=False)
        return "".join(f" {keys.inbox_number(key)}={at.isoformat()}" for key, at in pairs)

    async def keep(self, line: Line, entry: str) -> None:
        """Stores the arrival times that this pass has read, so that the next need not read them."""
        if entry not in self._history or self._stored(line, entry):
            return
        if len(self._records.entries(line.handled)) > _FEW:
            await self._records.note(ARRIVALS + entry, self.as_text(line))

    def _stored(self, line: Line, entry: str) -> str:
        """Returns the stored arrival times from `entry` on, or "" if they lack `entry`."""
        records = self._records
        noted = [key for key in records.without_backlog() if key.startswith(ARRIVALS)]
        if noted:
            known = str(records[noted[-1]])
        else:
            memory = line.memory()
            known = "" if memory is None else memory.get("arrivals", "")
        position = known.find(f" {keys.inbox_number(entry)}=")
        return "" if position < 0 else known[position:]
