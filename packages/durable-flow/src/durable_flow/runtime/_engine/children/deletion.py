"""Tells a pass that starts children whether its own workflow is being deleted."""

import asyncio
from collections.abc import Collection

from durable_core import keys
from durable_core.engines.stores import excerpts_of
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records


def forbids_starts(stored: history.History | Collection[str]) -> bool:
    """Returns whether the workflow is being deleted, and so may start no child.

    A later `cancel` overrules a `delete` that was interrupted.
    """
    if keys.DELETING not in stored:
        return False
    return [key for key in stored if key in (keys.DELETING, keys.CANCEL)][-1] == keys.DELETING


class DeletionReader:
    """Checks whether `delete` has begun, at a cost that does not grow with the history.

    Test: `test_children_that_start_together_share_a_read`, and
    `test_a_store_without_excerpts_reads_little_for_each_child`.
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        self._skip = len(records.loaded)
        # The keys that were stored after the first `_skip` records, in the store's order.
        self._later: dict[str, None] = {}
        self._reading = asyncio.Lock()
        self._last_written = ""
        self._calls = 0
        self._answered = 0  # How many calls of `keys_after` had been made when the last read began.
        self._answer: Collection[str] | None = None

    async def keys_after(self, written: str) -> Collection[str] | None:
        """Returns the keys that `forbids_starts` needs, read after the record `written` was stored.

        Returns `None` if that record is gone from the store. Concurrent callers share one read.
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
            # Read the last known record again. If even that is gone, the workflow was deleted.
            skip = self._skip + max(len(self._later) - 1, 0)
            if not (newer := await checkpointer.load(workflow, skip=skip)):
                return None
            self._later |= dict.fromkeys(newer)
            found = self._later
        return found if written in found else None
