"""Tells a pass that starts children whether `delete` is at work on its workflow."""

import asyncio
from collections.abc import Collection

from durable_core import keys
from durable_core.engines.stores import excerpts_of
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records


def forbids_starts(stored: history.History | Collection[str]) -> bool:
    """Returns whether `delete` is at work. After an interrupted call, `cancel` overrules it."""
    if keys.DELETING not in stored:
        return False
    return [key for key in stored if key in (keys.DELETING, keys.CANCEL)][-1] == keys.DELETING


class DeletionReader:
    """Reads the marker of `delete`, at a cost that does not grow with the history.

    Test: `test_children_that_start_together_share_a_read`, and
    `test_a_store_without_excerpts_reads_little_for_each_child`.
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        self._skip = len(records.loaded)
        self._later: dict[str, None] = {}  # the keys after the skipped ones, in the store's order
        self._reading = asyncio.Lock()
        self._last_written = ""
        self._calls = 0
        self._answered = 0  # the calls from before the last read
        self._answer: Collection[str] | None = None

    async def keys_after(self, written: str) -> Collection[str] | None:
        """Returns the keys for `forbids_starts`, as they were at some moment after a write.

        Returns `None` if the workflow has lost what this pass wrote. Calls that wait share a read.
        """
        self._last_written = written
        number = self._calls = self._calls + 1
        async with self._reading:
            if self._answered < number:
                calls = self._calls
                self._answer = await self._read(self._last_written)
                self._answered = calls
            return self._answer

    async def _read(self, written: str) -> Collection[str] | None:
        checkpointer, workflow = self._records.checkpointer, self._records.workflow
        found: Collection[str]
        if (excerpts := excerpts_of(checkpointer)) is not None:
            found = await excerpts.excerpt(workflow, (keys.DELETING, keys.CANCEL, written))
        else:
            # The last known record is read again, because a deletion leaves nothing newer to see.
            skip = self._skip + max(len(self._later) - 1, 0)
            if not (newer := await checkpointer.load(workflow, skip=skip)):
                return None
            self._later |= dict.fromkeys(newer)
            found = self._later
        return found if written in found else None
