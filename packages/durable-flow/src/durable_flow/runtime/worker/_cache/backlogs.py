"""The unread messages that one run of a worker keeps in memory from one pass to the next.

[RUN-BACKLOG] A worker keeps the unread messages of a long history over `Again`, and over the next
    run for a message with `start=`. If it also runs the next pass, it loads only the records behind
    them, and does no work in Python for a message that the pass does not read. This memory is
    bounded by bytes and time.
[RUN-BACKLOG-FRESH] Kept messages are used only while the store has exactly those. After another
    worker's restart, a deletion or lost writes, the pass gets what the store has.

Reason for RUN-BACKLOG-FRESH: A store may lose its latest writes, and give the key of a lost message
to another one. So a worker keeps only the messages that stand before `life:`, which were committed
before its claim. If the store has the `life:` of that pass's restart, it has the claim, and so all
those messages.
"""

from dataclasses import dataclass

from durable_core.codec import is_same_value
from durable_core.contract import Checkpointer
from durable_core.keys import LIFE
from durable_flow.runtime._engine.records.backlog import Backlog, Backlogged
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.run import Again
from durable_flow.runtime.worker._endings.decisions import Decision, Finish
from durable_flow.runtime.worker._settings import WorkerSettings

# A smaller backlog is not kept: it saves too little to risk the second load that follows if it
# turns out to be stale.
_MIN_MESSAGES = 32
# The bound for all backlogs together. The newest one is kept even if it is larger, since its pass
# had it in memory anyway.
_MAX_BYTES = 64_000_000
_MAX_IDLE = 60.0  # seconds, after which another worker has probably taken the workflow


@dataclass(frozen=True, slots=True)
class _Entry:
    backlog: Backlog
    life: object  # the `life:` record of the iteration whose history begins with the backlog
    expires: float


class Backlogs:
    """Loads histories, and keeps their unread messages (the backlog) in memory between turns."""

    def __init__(self, settings: WorkerSettings) -> None:
        self._settings = settings
        self._entries: dict[str, _Entry] = {}  # the oldest first
        self._size = 0

    async def load(self, checkpointer: Checkpointer, workflow: str) -> dict[str, object]:
        """Returns the whole history, and loads only the records that follow the kept backlog."""
        entry = self._remove(workflow)
        following = None if entry is None else await _load_behind(entry, checkpointer, workflow)
        if entry is not None and following is not None:
            return Backlogged(entry.backlog.extended(following), following)
        records = await checkpointer.load(workflow)
        backlog = Backlog().extended(records) if LIFE in records else Backlog()
        return Backlogged(backlog, records) if len(backlog.messages) >= _MIN_MESSAGES else records

    def keep(self, backlog: Backlog, records: Records, decision: Decision) -> None:
        """Keeps the messages of a backlog that the store will still have after the decision.

        This is called before the decision is sent, because the next turn may arrive before the
        store's reply. `load` finds out whether the store has accepted the decision.
        """
        self._remove(records.workflow)
        life = records.life
        if isinstance(decision, Finish):
            if not isinstance(decision.value, Again):
                return
            backlog = backlog.after(decision.seen or "")
            life = records.claim.holder.token
        if len(backlog.messages) < _MIN_MESSAGES:
            return
        expires = self._settings.monotonic() + _MAX_IDLE
        self._entries[records.workflow] = _Entry(backlog, life, expires)
        self._size += backlog.size
        while self._size > _MAX_BYTES and len(self._entries) > 1:
            self._remove(next(iter(self._entries)))

    def expire(self, now: float) -> None:
        """Forgets the backlogs that have waited too long."""
        for workflow in [name for name, entry in self._entries.items() if entry.expires <= now]:
            self._remove(workflow)

    def _remove(self, workflow: str) -> _Entry | None:
        entry = self._entries.pop(workflow, None)
        if entry is not None:
            self._size -= entry.backlog.size
        return entry


async def _load_behind(
    entry: _Entry, checkpointer: Checkpointer, workflow: str
) -> dict[str, object] | None:
    """Returns the records after a backlog, or `None` if the history does not begin with it.

    The load includes the backlog's last record. If that is at the expected position, the store has
    removed as many earlier records as the worker has.
    """
    kept = entry.backlog.records
    last = next(reversed(kept))
    found = await checkpointer.load(workflow, skip=len(kept) - 1)
    is_in_position = next(iter(found), None) == last and is_same_value(found[last], kept[last])
    if not is_in_position or found.get(LIFE) != entry.life:
        return None
    return {key: value for key, value in found.items() if key != last}
