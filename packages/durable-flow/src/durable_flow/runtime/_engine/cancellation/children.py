"""Cancels the children of a workflow, also those whose start has no record."""

from collections.abc import Collection

from durable_core import keys
from durable_core.contract import Durable, Finished
from durable_core.engines.stores import thresholds
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation import arrival
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._operations.family import cancel_children_of, is_left_over


async def cancel_children(
    durable: Durable,
    records: Records,
    reason: str,
    spared: Collection[str] = (),
    *,
    is_final: bool = True,
) -> bool:
    """Cancels the children that have not ended, and returns whether there are any. [RUN-CHILD]"""
    if not records.may_have_children:
        return False
    await arrival.spare_children(records, spared)
    with records.crossing():
        return await cancel_children_of(
            durable,
            records.workflow,
            records,
            reason,
            verify=records.has_former_names,
            spared=spared,
            is_final=is_final,
        )


class ExpectedChildren:
    """The children that the calls held back by a cancellation would start.

    An earlier pass may have started such a child, and crashed before recording that.
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        self._children: dict[str, str] = {}  # the id of each child, by the name of its call
        self._for_other_queues: set[str] = set()  # the names of the calls that have `queue=`

    def add(self, key: str, child: str, queue: str) -> None:
        """Adds the child that the call `key` would start if the workflow were not cancelled."""
        if queue:
            self._for_other_queues.add(key)
        self._children[key] = child

    async def record_started(self, durable: Durable) -> None:
        """Records the children that a crashed pass had started, so that they get cancelled too.

            await run.child("ship", "shipment/1", returns=str)  # runs, but has no record

        Test: `test_child_is_cancelled_though_nobody_recorded_that_it_was_started`.

        Three kinds of child need special care. They never report an end, so the workflow would wait
        for them forever:

        - The child of an earlier workflow with this id, while that child cleans up. Test:
          `test_a_parent_that_waits_for_the_cleanup_of_an_old_child_can_be_cancelled`.
        - A child with `queue=` that has no input yet. Test:
          `test_a_cancellation_does_not_wait_for_a_child_that_a_crash_left_unstarted`.
        - A child that has finished already. Test:
          `test_a_parent_that_is_cancelled_before_it_meets_its_finished_child_ends`.
        """
        recorded = self._records.children()
        for key, child in self._children.items():
            if key in recorded:
                continue
            child_records = await durable.checkpointer.load(child)
            if child_records.get(keys.PARENT) != self._records.parent_record(key):
                continue
            if is_left_over(child_records):  # the child of an earlier workflow with this id
                continue
            is_unstarted = keys.INPUT not in child_records
            if is_unstarted and key in self._for_other_queues:
                # Cancelling the child would wake it in the parent's queue, whose workers may not
                # know its workflow function.
                with self._records.crossing():
                    await durable.delete(child)
                continue
            # The child has ended, but may have reported that to an earlier workflow with the
            # parent's id.
            if keys.OUTCOME in child_records:
                end = history.child_end_record(Finished(child_records[keys.OUTCOME]))
                with thresholds.copying():
                    await self._records.record(keys.ENDED + child, end)
            await self._records.record(keys.CHILD + key, child)
