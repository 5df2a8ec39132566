"""Special case: a step failed without a record, and succeeds in the retry. [RUN-ORDER-FAILED]

    exporting = asyncio.create_task(run.step("export", export))
    async with asyncio.TaskGroup() as group:
        group.create_task(run.step("pay", pay))  # raises once
        group.create_task(run.awaiting("approval", bool))  # so the group cancels this
        while not exporting.done():
            await asyncio.sleep(1)

If "export" ended during the failure, a stored order may read: pay, approval cancelled,
export. To the order, a call that raises has "returned" too. In the retry "pay" succeeds, so nothing
cancels "approval", and "export" is parked behind that event. `stall` skips such an event once the
workflow is idle, but a workflow that polls is never idle, and would poll forever. So the replay
skips the cancellation as soon as "pay" has succeeded.
Test: `test_the_cancellations_of_a_failed_pass_do_not_hold_up_its_retry`.
"""

from durable_flow.runtime._engine.order.tickets import Ticket
from durable_flow.runtime.history._order import Event


class Recovery:
    """Tracks failures without a record, to skip the cancellations that such a failure caused.

    Attributes:
        unrecorded: The calls that have failed in this pass, and left no record of the failure.
            While there is such a call, `Order` gives no step its position early.
        is_skipping: Whether to skip the cancellations that the workflow does not repeat. Set when a
            step succeeds after an earlier failure, until the next recorded return or timer.
    """

    def __init__(self) -> None:
        self.unrecorded: set[str] = set()
        self.is_skipping: bool = False
        self._has_recovered = False

    def add_unrecorded(self, key: str) -> None:
        """Adds a call that has failed without a record."""
        self.unrecorded.add(key)

    def drop_unrecorded(self, key: str) -> None:
        """Drops a call that is repeated, or whose failure gets a record."""
        self.unrecorded.discard(key)

    def stop_skipping(self) -> None:
        """Waits for the recorded cancellations again, because a recorded timer fires."""
        self.is_skipping = False

    def skip_if_recovered(self, *, has_recovered: bool) -> None:
        """Skips recorded cancellations from now on only if a once failed call has succeeded."""
        self.is_skipping = has_recovered
        self._has_recovered |= has_recovered

    def resume_skipping(self) -> None:
        """Skips recorded cancellations again when a new timer fires: the workflow may be polling.

            while not export.done():  # its return is behind a cancellation that does not come
                await asyncio.sleep(1)

        Such a workflow is never idle, so `Stall` would not skip that cancellation.
        Test: `test_a_new_timer_ends_the_wait_for_later_cancellations`.
        """
        self.is_skipping |= self._has_recovered

    def is_obsolete(self, event: Event, ticket: Ticket | None) -> bool:
        """Returns whether an event is a cancellation that followed from a former failure."""
        is_uncancelled = ticket is None or not ticket.is_interrupted
        return self.is_skipping and event.kind == "cancelled" and is_uncancelled
