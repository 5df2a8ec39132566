"""`Repeats`: which texts the earlier passes of a workflow have logged.

The other records cannot tell. A wait leaves none, and after the last record the next line may or
may not have run. So a turn ends with a *note*: one record with the digest and the count of each
text that was new. The clauses are in the package's docstring.
"""

import hashlib
import logging
import sys
from collections import Counter
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import cast

from durable_flow.logs._records import LOGGED
from durable_flow.runtime._interface.passes import failed_steps_in
from durable_flow.runtime.hooks.note import Notes
lazy from durable_flow.runtime._interface.histories import Inspection

_MOST_NOTES = 1_000
_MOST_TEXTS = 10_000  # in all notes together
# The most texts in one note, if the texts differ from pass to pass, as with a time in them.
_MOST_WHILE_VARYING = 20

_FULL = (
    "%s: its history has no room for more notes of log lines, so new lines will repeat at each "
    "replay. Return `Again` to start an empty history, and keep times and random values out of "
    "the messages"
)

log = logging.getLogger("durable_flow")

inline_request: ContextVar[str | None] = ContextVar("durable_inline_request", default=None)
"""The id of the request that an entity handles directly, with `steps=False`, and so has no `Run`.
"""


@dataclass(frozen=True, slots=True)
class _Use:
    """One use of a log text that is not recorded yet.

    `written` is how many records the turn had written by then.
    """

    digest: str
    count: int
    written: int
    is_handling_error: bool


class Repeats:
    """Counts the texts of one pass, which may last several turns."""

    def __init__(self, records: Notes) -> None:
        self._records = records
        self._notes: list[dict[str, int]] = []
        while self._next_key in records:
            # The cast holds because `after_turn` writes these records.
            self._notes.append(cast("dict[str, int]", records[self._next_key]))
        self._earlier = {digest: count for note in self._notes for digest, count in note.items()}
        self._counts: Counter[str] = Counter()
        self._new: list[_Use] = []
        # Callbacks for the end of the turn, which are dropped if it ends at a wait.
        self.if_not_waiting: list[Callable[[], None]] = []

    @property
    def _next_key(self) -> str:
        return f"{LOGGED}{len(self._notes) + 1}"

    def is_repeat(self, text: str) -> bool:
        """Counts a use of a text, and returns whether an earlier pass has used it as often."""
        error = sys.exception()
        if error is not None and (revivals := self._count_revivals(error)):
            text = f"{text}\0{revivals}"
        digest = hashlib.blake2s(text.encode(errors="surrogatepass"), digest_size=8).hexdigest()
        self._counts[digest] += 1
        count = self._counts[digest]
        if count <= self._earlier.get(digest, 0):
            return True
        is_handling_error = error is not None
        self._new.append(_Use(digest, count, len(self._records.written), is_handling_error))
        return False

    def _count_revivals(self, error: BaseException) -> int:
        """Returns how often a retry of the workflow has rerun the failed calls behind an error.

        After each retry, the same text is about another failure.
        Test: `test_a_failure_after_a_revival_is_logged_although_its_handler_waits`.
        """
        inspection = Inspection(self._records)
        return sum(inspection.call(step).reopenings for step in failed_steps_in(error))

    async def after_turn(self, *, is_waiting: bool) -> None:
        """Records the texts that were new in this turn, if any. Safe to repeat."""
        uses, self._new = self._new, []
        callbacks, self.if_not_waiting = self.if_not_waiting, []
        if not is_waiting:
            for callback in callbacks:
                callback()
            uses = [use for use in uses if self._will_replay(use)]
        counts = list({use.digest: use.count for use in uses}.items())
        if counts and self._are_texts_varying():
            # Keep only the last texts. The earlier ones are from the replay, and they vary too, so
            # they will not come again.
            counts = counts[-_MOST_WHILE_VARYING:] if self._has_advanced() else []
        if note := dict(counts[: self._room()]):
            await self._records.note(self._next_key, note)
            self._notes.append(note)
            if not self._room():
                log.warning(_FULL, self._records.workflow)

    def _will_replay(self, use: _Use) -> bool:
        """Returns whether the retry of a failed turn only replays this use.

            except OSError:
                log.exception("not shipped")  # in the retry, that is about another failure
                raise

        Test: `test_each_failure_is_logged`.
        """
        return use.written < len(self._records.written) and not use.is_handling_error

    def _are_texts_varying(self) -> bool:
        """Returns whether texts vary between passes: the last note has one that this pass lacks."""
        return bool(self._notes) and not self._notes[-1].keys() <= self._counts.keys()

    def _has_advanced(self) -> bool:
        """Returns whether the history has grown since the last note."""
        *_, last = self._records
        return last != f"{LOGGED}{len(self._notes)}"

    def _room(self) -> int:
        """Returns how many texts the next note may have."""
        limit = self._records.limits.records
        most_notes = _MOST_NOTES if limit is None else min(_MOST_NOTES, limit // 10)
        if len(self._notes) >= most_notes:
            return 0
        return max(0, _MOST_TEXTS - sum(map(len, self._notes)))
