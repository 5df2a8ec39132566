"""`Targets`: decides which calls raise `Cancelled`, the same on every replay."""

from collections import Counter
from datetime import datetime

from durable_core import keys
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation import arrival
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.cancellation.stage import Stage
from durable_flow.runtime._engine.cancellation.strays import Strays
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime.history._results import VALUE_PREFIXES
from durable_flow.runtime.history._revived_children import is_reopened
from durable_flow.runtime.history._times import sleep_end

# How often a call named by `cancel(give_up=)` raises `Cancelled`: see `Targets.is_abandoned`.
_MOST_RAISES = 100


class Targets:
    """Reads from the records which calls get `Cancelled`, and counts how often each has."""

    def __init__(
        self,
        calls: Calls,
        records: Records,
        stage: Stage,
        cleanups: Cleanups,
        shields: Shields,
        strays: Strays,
    ) -> None:
        self._calls = calls
        self._records = records
        self._stage = stage
        self._cleanups = cleanups
        self._shields = shields
        self._strays = strays
        # How often each call has raised `Cancelled` through `raise_in` in this pass.
        self._told: Counter[str] = Counter()

    # Before the chosen call has raised `Cancelled`

    def was_open_at_choice(self, key: str) -> bool:
        """Returns whether a call was chosen to raise `Cancelled`, or had no result at that time.

            for number in range(5):
                with suppress(ConnectionError):
                    await run.step("ship", ship)  # raises the first time, and is chosen the second
                await run.awaiting(f"again {number}", bool)

        The record of the choice has only the call's name. So the recorded exceptions of "ship" are
        replayed first, or the first attempt would raise `Cancelled`.
        Test: `test_a_cancellation_during_a_loop_replays_its_earlier_attempts`.
        """
        records = self._records
        caught = records.caught.upcoming(records, key)
        if caught and self._stage.precedes_choice(caught[0]):
            return False  # this call replays its exception; a later one may be the chosen one
        is_collected = self._stage.chosen_call is not None and self._stage.precedes_choice(
            keys.TOLD + key
        )
        is_stopped_child = keys.TOLD + key in records and is_reopened(records, key)
        if key == self._stage.chosen_call or is_collected or is_stopped_child:
            return True
        if self._stage.precedes_choice(keys.SLEEP + key):
            end = sleep_end(records, key)
            return end > self._stage.chosen_at or self._interrupts_sleep(key, end)
        child_end = history.child_end_key(records, key)
        if child_end is not None and self._was_cancelled_with_parent(child_end):
            return True
        results = [prefix + key for prefix in VALUE_PREFIXES]
        return not any(
            map(self._stage.precedes_choice, [records.failure_of(key), child_end, *results])
        )

    def _interrupts_sleep(self, key: str, end: datetime) -> bool:
        """Returns whether a sleep that ends at `end` is interrupted by an earlier cancellation."""
        return arrival.has_come_before(self._records, end) and self.may_interrupt_sleep(key)

    def may_interrupt_sleep(self, key: str) -> bool:
        """Returns whether a sleep has never returned, and is in no cleanup and no shield."""
        if self._has_sleep_returned(key) or self._cleanups.served_by(key) is not None:
            return False
        return not self._shields.is_shielded(self._calls.current_task())

    def _has_sleep_returned(self, key: str) -> bool:
        order = self._calls.order
        return order is not None and order.expects_return(key)

    def _was_cancelled_with_parent(self, child_end: str) -> bool:
        """Returns whether a child was cancelled with this workflow, which counts as no result.

            try:
                await run.child("ship", "shipment/1", returns=str)  # must raise `Cancelled`
            except StepFailed:
                await run.step("ship by post", post)

        Otherwise the workflow would run the fallback. The same holds for a child that an
        interrupted `delete` has ended.
        Tests: `test_child_is_cancelled_though_nobody_recorded_that_it_was_started`,
        `test_a_parent_whose_deletion_was_interrupted_says_so_and_can_be_cancelled`.
        """
        records = self._records
        if history.child_failure_kind(records.get(child_end)) != "Cancelled":
            return False
        is_deleting = keys.DELETING in records and not self._stage.has_former_rules
        is_by_deletion = is_deleting and records.is_after(child_end, keys.DELETING)
        return is_by_deletion or records.is_after(child_end, keys.CANCEL)

    # After the chosen call has raised `Cancelled`

    def must_raise(self, key: str, *, is_shielded: bool = False) -> bool:
        """Returns whether a call raises `Cancelled` too, after the chosen call."""
        if self._was_told(key) or self.is_abandoned(key):
            return True
        is_stray = not is_shielded and self._strays.is_caller_stray()
        if not is_stray or key in self._cleanups.protected:
            return False
        return self._lacks_result(key) or self._was_sleeping_at_choice(key)

    def is_abandoned(self, key: str) -> bool:
        """Returns whether a call raises `Cancelled` because `cancel(give_up=)` has named it.

            finally:  # `Cancelled` is on its way out
                await run.step("unlock", unlock)  # keeps failing

        Test: `test_a_step_can_be_given_up_after_cancelled_was_raised`.

        A loop that repeats the call for each `Cancelled` would spin. So after `_MOST_RAISES` the
        call runs.
        Test: `test_a_workflow_that_insists_on_the_step_does_not_spin`.
        """
        return self.is_given_up(key) and self._lacks_result(key)

    def is_given_up(self, key: str) -> bool:
        """Returns whether `give_up` names a call that has not yet raised `_MOST_RAISES` times."""
        return self._cleanups.is_given_up(key) and self._told[key] < _MOST_RAISES

    def _was_told(self, key: str) -> bool:
        """Returns whether an earlier pass raised `Cancelled` in the next call of this name.

            try:
                await run.awaiting("b", str)  # in a stray; it is answered during the cleanup
            except Cancelled:
                await run.awaiting("b undone", bool)

        Test: `test_a_late_answer_does_not_take_the_cancellation_back`.
        """
        if key in self._told or self.told_key(key) not in self._records:
            return False
        if key in self._calls.each_of:
            return self._lacks_result(key)
        caught = self._records.caught.upcoming(self._records, key)
        return not caught or self._records.is_after(caught[0], keys.TOLD + key)

    def _lacks_result(self, key: str) -> bool:
        """Returns whether a call has no result.

            await asyncio.gather(run.child("a", ...), run.child("b", ...))  # both are cancelled too

        The end of such a child is no result: "b" raises `Cancelled`, and not `StepFailed`.
        Test: `test_a_second_child_raises_it_too`.
        """
        records = self._records
        if keys.SLEEP + key in records:
            return sleep_end(records, key) > records.claim.now()
        child_end = history.child_end_key(records, key)
        if child_end is not None and self._was_cancelled_with_parent(child_end):
            # The child's end still counts as a result if the recorded order shows that an earlier
            # pass gave it to the workflow.
            return self._calls.order is None or not self._calls.order.expects_return(key)
        return records.result_of(key) is None

    def _was_sleeping_at_choice(self, key: str) -> bool:
        """Returns whether a sleep was running when a call was chosen to raise, and never returned.

            await asyncio.gather(pay(run, "tea"), pay(run, "jam"))  # each sleeps

        The sleep of "jam" ends while "tea" is refunded, and still has to raise `Cancelled`.
        Test: `test_a_sleep_that_ends_during_the_cleanup_of_another_branch_raises_it`.
        """
        if self._stage.has_former_rules or not self._stage.precedes_choice(keys.SLEEP + key):
            return False
        return sleep_end(
            self._records, key
        ) > self._stage.chosen_at and not self._has_sleep_returned(key)

    async def raise_in(self, call: Call) -> None:
        """Raises `Cancelled` in a call other than the chosen one, and records that first.

        With the record, a replay raises there too, even if the call gets a result later.
        """
        self._calls.state.raise_if_over()
        marker = self.told_key(call.key)
        if marker not in self._records:
            await self._records.note(marker, None)
        self._told[call.key] += 1
        self._strays.mark_reached(call.task)
        raise self._stage.error_at(call.key)

    def told_key(self, key: str) -> str:
        """Returns the key of the marker that makes a call raise `Cancelled` in every replay."""
        return keys.TOLD + self._calls.ordered_as(key)

    @property
    def has_raised(self) -> bool:
        """Whether `raise_in` has raised `Cancelled` in any call."""
        return bool(self._told)
