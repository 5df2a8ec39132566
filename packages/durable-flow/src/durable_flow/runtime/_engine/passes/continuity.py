"""Decides whether the stored history still begins with what a kept pass has loaded.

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
    """Carries the proof of the loaded records from one turn of a kept pass to the next."""

    def __init__(self, records: Records) -> None:
        self._records = records
        self._footing = footing_of(records.checkpointer, records.claim.holder)
        self._fingerprint: int | None = None  # of the records that came with the last turn

    def remember(self, history: Mapping[str, object] | None) -> None:
        """Notes the whole history, if it came with the turn."""
        if self._footing is not None and history is not None:
            self._fingerprint = _fingerprint_of(history, len(history))

    async def holds(self, holder: Pass, given: Mapping[str, object] | None) -> bool:
        """Returns whether the history has the same id, and still has the loaded records.

            total += message.value  # a failover loses the message, and another gets its key

        The kept pass would go on with the lost value.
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
        """Reads the id with the marks of the earlier turn. Raises: `Fenced` if one is gone."""
        footing.marks |= earlier._marks_of_records()
        footing._is_on_trial = True
        is_same = False
        try:
            is_same = await self._has_same_id(footing.holder, None)
            return is_same
        finally:
            footing._is_on_trial = False
            footing._proves_turn = is_same
            if not is_same:  # the replay does not build on them
                footing.marks.clear()

    async def _has_same_id(self, holder: Pass, given: Mapping[str, object] | None) -> bool:
        records = self._records
        if given is not None:
            return given.get(keys.CACHED) == records[keys.CACHED]
        # the first writer wins, so this reads the id without a load of the whole history
        found = await records.checkpointer.record(holder, keys.CACHED, holder.token)
        return found.value == records[keys.CACHED]


def _fingerprint_of(history: object, count: int) -> int | None:
    """Returns a hash of the first records, if they have come with a turn and are still encoded."""
    return history._fingerprint(count) if type(history) is Decoded else None
