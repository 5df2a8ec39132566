"""Decides whether the stored history still begins with what a cached pass has loaded.

[RUN-CACHE-LOST] On a `Footed` store, a cached workflow is replayed if a record that it has read is
    lost, even if another record has that key now.
"""

# pyright: reportPrivateUsage=false
from collections.abc import Mapping

from durable_core import keys
from durable_core.backend.footing import Footing
from durable_core.codec import Decoded
from durable_core.contract import Pass
from durable_core.errors import Fenced
from durable_flow.runtime._engine.records.losses import report_loss
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._operations.footings import footing_of


class Continuity:
    """Checks at each turn of a cached pass that the store still has the records it loaded."""

    def __init__(self, records: Records) -> None:
        self._records = records
        self._footing = footing_of(records.checkpointer, records.claim.holder)
        # A hash of the records that the store delivered with the last turn.
        self._fingerprint: int | None = None

    def remember(self, history: Mapping[str, object] | None) -> None:
        """Saves a hash of the history that came with this turn, to compare at the next."""
        if self._footing is not None and history is not None:
            self._fingerprint = _fingerprint_of(history, len(history))

    async def holds(self, holder: Pass, given: Mapping[str, object] | None) -> bool:
        """Returns whether the history has the same id, and still has the loaded records.

            total += message.value  # a failover loses the message, and another gets its key

        The cached pass would go on with the lost value.
        Test: `test_a_cached_workflow_counts_the_message_that_replaced_a_lost_one`.
        """
        earlier, fingerprint = self._footing, self._fingerprint
        footing = self._footing = footing_of(self._records.checkpointer, holder)
        self._fingerprint = None
        is_intact = True
        current = None if fingerprint is None else _fingerprint_of(given, len(self._records.loaded))
        if current is not None:
            is_intact = current == fingerprint
        elif earlier is not None and footing is not None:
            if not earlier._proves_turn:
                return False
            try:
                return await self._has_same_id_on(footing, earlier)
            except Fenced:
                is_intact = False
        if not is_intact:
            await self.report_loss(holder, given)
        return is_intact and await self._has_same_id(holder, given)

    async def report_loss(self, holder: Pass, given: Mapping[str, object] | None) -> None:
        """Reports that records are missing, unless a deletion or a restart has removed them."""
        if await self._has_same_id(holder, given):
            report_loss(self._records._observer, holder)

    async def _has_same_id_on(self, footing: Footing, earlier: Footing) -> bool:
        """Reads the history's id, in a write that also checks the last turn's records.

        Raises: `Fenced` if the store has lost one of those records.
        """
        footing.marks |= earlier._marks_of_records()
        footing._is_on_trial = True
        is_same = False
        try:
            is_same = await self._has_same_id(footing.holder, None)
            return is_same
        finally:
            footing._is_on_trial = False
            footing._proves_turn = is_same
            # If the check fails, the workflow is replayed, which needs none of the old marks.
            if not is_same:
                footing.marks.clear()

    async def _has_same_id(self, holder: Pass, given: Mapping[str, object] | None) -> bool:
        records = self._records
        if given is not None:
            return given.get(keys.CACHED) == records[keys.CACHED]
        # A write to an existing key returns the stored value, so this reads the history's id
        # without loading the whole history.
        found = await records.checkpointer.record(holder, keys.CACHED, holder.token)
        return found.value == records[keys.CACHED]


def _fingerprint_of(history: object, count: int) -> int | None:
    """Returns a hash of the first `count` records, or `None` unless they are still encoded."""
    return history._fingerprint(count) if type(history) is Decoded else None
