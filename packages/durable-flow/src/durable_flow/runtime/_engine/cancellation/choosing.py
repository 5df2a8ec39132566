"""`Chooser`: chooses the call that raises `Cancelled` first, and records that choice."""

from collections.abc import Collection

from durable_core import keys
from durable_core.contract import Durable, Wait
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation import arrival
from durable_flow.runtime._engine.cancellation.background import calls_in_background
from durable_flow.runtime._engine.cancellation.children import ExpectedChildren, cancel_children
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups, is_for_step
from durable_flow.runtime._engine.cancellation.failed_children import FailedChildren
from durable_flow.runtime._engine.cancellation.relay import Relay
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.cancellation.stage import RULES, Stage
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._engine.suspension.call import gate_wait, is_gate
from durable_flow.runtime.history._cancellation import PASSED_OVER
from durable_flow.runtime.history._revived_children import AWAITED_SINCE


class Chooser:
    """Waits for shielded calls and children to end, then records which call raises `Cancelled`.

    Attributes:
        expected: The children whose start may lack a record. They are recorded, then cancelled.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        durable: Durable | None,
        stage: Stage,
        cleanups: Cleanups,
        shields: Shields,
        relay: Relay,
    ) -> None:
        self._calls = calls
        self._records = records
        self._durable = durable
        self._stage = stage
        self._cleanups = cleanups
        self._shields = shields
        self._relay = relay
        self.expected: ExpectedChildren = ExpectedChildren(records)
        # The names of the calls that waited in background tasks when the workflow was last idle.
        self._in_background: Collection[str] = ()
        # The waits of the suspended pass, before `record_choice` replaced them with an immediate
        # wakeup.
        self._waits_at_choice: tuple[Wait, ...] = ()

    # While the pass runs

    def release_shielded(self, at_gate: list[Call]) -> bool:
        """Lets shielded calls run before a call is chosen to raise. Returns whether any does.

        Normally only the calls that `Cancelled` has to wait for run. If the choice has to wait
        anyway, such as for a child, all shielded calls run.
        """
        shields = self._shields
        cancelled = self._stage.error_at(keys.CANCEL)
        self._in_background = calls_in_background(self._calls, cancelled)
        shields.take_survey(cancelled)
        shielded = [call for call in at_gate if call.key in shields.survey.protected]
        if self._calls.state.has_returned:
            shielded = list(filter(shields.may_outlast_function, shielded))
        elif not self._stage.is_known_from_start:
            return False
        elif shielded and not self._is_choice_held_up():
            shielded = [call for call in shielded if call.key in shields.survey.awaited]
        shields.admit(shielded)
        if not shielded and (order := self._calls.order) is not None:
            order.deadlines.limit_shields(shields.timeouts_before_choice())
        return bool(shielded)

    def _is_choice_held_up(self) -> bool:
        """Returns whether a pass that suspends now will wait for a cleanup, a child or a shield."""
        survey = self._shields.survey
        for call, wait in self._calls.all_waits().items():
            if self._cleanups.is_for_protected_step(wait) or (
                call.key in survey.awaited and wait != gate_wait(call.key)
            ):
                return True
        children = self._records.children().items()
        ends = (f"{keys.ENDED}{child}" for key, child in children if key not in survey.protected)
        return AWAITED_SINCE in self._records or any(end not in self._records for end in ends)

    # After the pass has suspended

    async def record_choice(self, *, has_deciding_wait: bool) -> None:
        """Records which call of a suspended pass raises `Cancelled`, and makes the next pass due.

        `has_deciding_wait` says whether `Cancellation.expect_deciding_wait` was called in this
        pass.

            receipt = await run.child("pay", "payment/1", returns=str)  # finishes all the same

        The workflow needs the receipt to undo the payment. So the pass records no choice until the
        children have ended.
        Test: `test_child_that_finishes_all_the_same_gives_its_result_to_a_cancelled_parent`.

            finally:
                await run.step("give back", give_back, retry=RETRY)  # raises once

        The pass also records no choice while a protected step waits for a retry or for a limit, or
        the step would be chosen.
        Test: `test_keeps_its_retries`.
        """
        if keys.CANCELLED in self._records:
            return
        state = self._calls.state
        names = [wait.key for wait in state.suspended]
        failed = FailedChildren(self._records, names, self._cleanups.is_given_up)
        has_children = await self._cancel_children(failed)
        now = self._records.claim.now()
        is_left_to_next_pass = (
            failed.has_results
            or self.may_have_missed_cleanup()
            or self._is_outdated(has_deciding_wait=has_deciding_wait)
        )
        if not is_left_to_next_pass:
            survey = self._shields.survey
            ranks = {one: (one in self._in_background, one in survey.protected) for one in names}
            chosen = min(names, key=lambda one: (ranks[one], not failed.was_first_choice(one)))
            if failed.awaited:
                due = await failed.next_look(now, chosen)
                state.add_waits((Wait("child", failed.awaited, due),))
                return
            is_cleaning_up = any(map(self._cleanups.is_for_protected_step, state.suspended))
            if has_children or is_cleaning_up or survey.awaited:
                return
            if chosen in survey.protected:
                await self._records.note(PASSED_OVER + chosen, None)
            failed.warn(chosen)
            others = set(self.calls_at_gate()) - survey.protected - {chosen}
            await arrival.mark_overdue_sleeps(self._records, sorted(others), now)
            point = history.CancellationPoint(chosen, now, RULES)
            await self._records.record(keys.CANCELLED, point.as_record())
        self._waits_at_choice = state.suspended
        state.replace_waits((Wait("time", keys.CANCEL, now),))

    async def _cancel_children(self, failed: FailedChildren) -> bool:
        """Cancels the children, and returns whether any has yet to report its first end."""
        if self._durable is None or self._relay.cancelled:
            return False
        await self.expected.record_started(self._durable)
        spared = self._shields.spared
        await failed.look(self._durable, spared)
        has_children = await cancel_children(
            self._durable,
            self._records,
            self._stage.reason,
            spared={*spared, *failed.undisturbed},
            is_final=False,
        )
        await failed.look_at_woken(self._durable)
        return has_children

    def _is_outdated(self, *, has_deciding_wait: bool) -> bool:
        """Returns whether this pass knows too little to choose the call that raises `Cancelled`.

        The next pass then chooses, with newer information on children, shields or waits:

            await asyncio.gather(run.child("pay", ...), run.step("pack", pack))  # "pay" finishes

        This pass has not returned the result of "pay" to the workflow, which needs the result to
        undo the payment.
        Test: `test_a_child_that_finishes_all_the_same_gives_its_result`.
        """
        if self._relay.cancelled:
            return True
        if self._stage.is_known_from_start:
            return False
        has_child = any(wait.kind == "child" for wait in self._calls.state.suspended)
        return has_child or has_deciding_wait or bool(self._shields.survey.protected)

    def may_have_missed_cleanup(self) -> bool:
        """Returns whether only a pass that knows of the cancellation from its start can choose.

            training = asyncio.create_task(train(run))  # its next call notices the cancellation
            try:
                ...
            finally:
                await run.step("give back", give_back, retry=RETRY)  # waits for its retry already

        A pass that notices the cancellation late has not seen where the tasks were created, nor
        where a step waits. So that pass might choose "give back".
        Test: `test_a_retry_that_began_to_wait_before_another_branch_noticed_is_kept`.
        """
        if self._stage.is_known_from_start:
            return False
        waits = self._calls.state.suspended
        return self._cleanups.has_unknown_task or any(
            is_for_step(self._records, one) for one in waits
        )

    # What the suspended pass waits for

    def calls_at_gate(self) -> list[str]:
        """Returns the names of the calls that the cancellation holds back in a suspended pass."""
        waits = self._waits_at_choice or self._calls.state.suspended
        return [wait.key for wait in waits if is_gate(wait)]

    def waiting_cleanup_steps(self) -> list[str]:
        """Returns the cleanup steps and shielded steps that wait for a retry or a limit."""
        protected = self._cleanups.protected.keys() | self._shields.survey.awaited
        waits = (wait for wait in self._calls.state.suspended if wait.key in protected)
        return [wait.key for wait in waits if is_for_step(self._records, wait)]

    def open_waits_of_sagas(self) -> list[str]:
        """Returns the open waits for signals or messages in sagas past their point of no return."""
        protected = self._shields.of_sagas & self._shields.waits
        waits = self._calls.state.suspended
        return [wait.key for wait in waits if wait.key in protected and not is_gate(wait)]
