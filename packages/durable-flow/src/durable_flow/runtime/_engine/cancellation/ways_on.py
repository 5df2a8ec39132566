"""Handles a cancellation that waits for a failing step, which an operator retries or gives up.

    except StepFailed:
        await run.step("second carrier", ship)  # is down; nothing shows that this is no refund

Tests: `test_cancel_give_up.py`.

[RUN-CANCEL-WAITS] If a cancelled workflow pauses for a protected step, or fails at a step, the
    worker warns with the commands to retry and to give up the step, and the history notes the step
    for `durable show`. The warning is repeated only at a permanent failure. It leaves out a
    `run.ask` that waits for its reply.
[RUN-CANCEL-GIVE-UP] After `cancel(give_up=NAME)`, the named call begins no further attempt, and
    raises `Cancelled`: also in a cleanup, also after an earlier `Cancelled`, and also if the
    workflow has failed with the call's recorded failure. A running pass checks for `give_up` as for
    a cancellation. A name for which the workflow does not wait drops no step, and does not count as
    a second `cancel`. The worker warns of such a name.
[RUN-CANCEL-DEADLINE] A workflow that has failed at a cleanup step, and is revived after the
    deadline, runs the step again. If a step or a child has followed the failure, the workflow
    stays failed instead, until a retry is forced. The same holds, without a deadline, for a
    protected step that has used up all retries after `cancel`.
"""

from collections.abc import Callable, Collection
from dataclasses import replace

from durable_core import keys
from durable_core.engines.failures import log, reason_of
from durable_core.engines.records import command_line, read_caught
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._failure_report import failed_steps_in
from durable_flow.runtime._operations.cautions import (
    CHECK_LOST,
    SUPPLY_LOST,
    fails_with_lost_attempt,
)
from durable_flow.runtime.history._cancellation import (
    BEGUN,
    STOPPING,
    Cause,
    HoldUp,
    given_up,
    last_hold_up,
    next_hold_up_key,
    unseen_calls,
)
from durable_flow.runtime.history._deadlines import is_cancelled_by_deadline
from durable_flow.runtime.history._kinds import kind_of
from durable_flow.runtime.history._lost_attempts import counted_steps
from durable_flow.runtime.history._revivals import NEW_ROUND, noted_steps, tried_since_revival
from durable_flow.runtime.history._revived_children import (
    AWAITED_SINCE,
    has_failed_child,
    is_reopened,
)


class WaysOn:
    """After a pass of a cancelled workflow, applies or requests an operator's decision."""

    def __init__(
        self,
        records: Records,
        cancellation: Cancellation,
        is_refused: Callable[[str], bool],
        error: BaseException | None,
        asking: Collection[str] = (),
    ) -> None:
        """Collects the failed steps from `error`, which is `None` if the pass did not fail.

        `is_refused` says whether only a forced retry repeats a call. [RUN-RETRY-FOLLOWED]

        `asking` has the steps of `run.ask`. The warning does not advise giving them up, because
        that would skip the undo that follows.
        """
        self._records = records
        self._is_refused = is_refused
        self._asking = asking
        self._cancellation = cancellation
        self._cleanups = cancellation.cleanups
        self._failed = [] if error is None else failed_steps_in(error)
        self._is_lost = error is not None and fails_with_lost_attempt(
            records, reason_of(error), self._failed
        )
        self._has_failed_in_cleanup = error is not None and self._cleanups.has_failed(error)

    # Applying an operator's decision

    @property
    def has_new_request(self) -> bool:
        """Whether a `cancel(give_up=)` has arrived since the last report to the operator."""
        loaded = self._records.loaded
        return len(given_up(loaded)) > last_hold_up(loaded).requests

    async def prepare_next_pass(self, *, is_redelivered: bool) -> bool:
        """Voids the failures of steps that an operator has retried or given up.

        Returns whether to run another pass.
        """
        records = self._records
        await records.refresh()
        if len(given_up(records)) > len(given_up(records.loaded)):
            return True
        steps = list(filter(self._cancellation.targets.is_given_up, self._failed))
        if not is_redelivered and self._was_revived():
            unrequested = tried_since_revival(records) & counted_steps(records)
            revived = [step for step in self.revivable_steps() if step not in unrequested]
            steps += filter(self._has_failed_earlier, revived)
        voided = [await self._void_failure(step) for step in steps]
        return any(voided)

    def _was_revived(self) -> bool:
        """Returns whether the workflow had failed before this pass.

        Either a record says so, or the pass has reached no cleanup step that runs after `cancel`,
        and so has only replayed an earlier failure.
        """
        return keys.FAILED_SINCE_CANCEL in self._records.loaded or not self._cleanups.protected

    def _has_failed_earlier(self, step: str) -> bool:
        return history.exhausted_key(self._records, step) in self._records.loaded

    def revivable_steps(self) -> list[str]:
        """Returns the cleanup steps with a recorded failure that `revive` runs again."""
        return [step for step in self.failed_cleanup_steps() if not self._is_refused(step)]

    def failed_cleanup_steps(self) -> list[str]:
        """Returns the cleanup steps whose recorded failures keep `Cancelled` from being raised.

        A step that had failed before the cancellation is included only if the workflow's deadline
        has cancelled it. After `cancel`, such a failure does not keep the workflow from ending.
        """
        records = self._records
        if self._cancellation.is_delivered:
            return []
        is_overdue = is_cancelled_by_deadline(records)
        return [
            step
            for step in self._cleanups.among(self._failed)
            if history.exhausted_key(records, step) is not None
            and (is_overdue or step in self._cleanups.protected)
        ]

    def _is_caught(self, step: str) -> bool:
        """Returns whether a step's final failure is recorded as an exception, which `revive` voids.

        Clauses: [RUN-CAUGHT-FINAL]
        """
        key = history.exhausted_key(self._records, step)
        return key is not None and read_caught(self._records[key]) is not None

    async def _void_failure(self, step: str) -> bool:
        """Keeps a replay from raising a step's recorded failure. Returns whether it would have."""
        records = self._records
        if history.exhausted_key(records, step) is not None:
            await records.note(history.next_attempt_key(records, step), dict(NEW_ROUND))
            return True
        told = self._cancellation.targets.told_key(step)
        if self._cancellation.is_delivered and records.result_of(step) and told not in records:
            await records.note(told, None)
            return True
        return False

    # Asking an operator for a decision

    async def report_pause(self) -> None:
        """Reports the cleanup steps that a suspended pass waits for, or else its sagas' waits."""
        waits = self._cancellation.chooser.open_waits_of_sagas()
        waiting = [
            step
            for step in self._cancellation.chooser.waiting_cleanup_steps()
            if not step.startswith(STOPPING) and step not in waits
        ]
        if waits and not waiting:
            return await self._report(waits, "wait")
        failed = [step for step in waiting if history.next_attempt_due(self._records, step)]
        await self._report(failed or waiting, "retried" if failed else "limit")

    async def report_failure(self, *, is_permanent: bool) -> None:
        """Reports the steps at which the workflow fails, once its attempts are reset."""
        failed = self._failed if is_permanent else filter(self._passes_gate, self._failed)
        if retried := list(filter(self._runs_again, failed)):
            await self._report(retried, "retried", is_repeated=is_permanent)
        elif is_permanent:
            is_final = self._cancellation.is_delivered or self._has_failed_in_cleanup
            await self._report(self._failed, "final" if is_final else "raised", is_repeated=True)

    def _passes_gate(self, step: str) -> bool:
        """Returns whether the cancellation lets the next pass run a step.

            await run.step("copy", copy, cancellable=True)  # raises while it is stopped

        The next pass raises `Cancelled` there, so an operator has nothing to decide.
        Test: `test_a_step_that_raises_while_it_is_stopped_is_not_called_a_cleanup_step`.
        """
        is_spared = step in self._cleanups.shielded or bool(self._cleanups.among([step]))
        return is_spared or self._cancellation.is_delivered

    def _runs_again(self, step: str) -> bool:
        """Returns whether a retry of the workflow runs a step at which it has failed."""
        if self._is_refused(step):
            return False
        if keys.CHILD + step in self._records:
            return is_reopened(self._records, step) or step in noted_steps(self._records)
        if history.failure_key(self._records, step) is None:
            return step not in self._records
        is_revived = self._cancellation.is_delivered or bool(self._cleanups.among([step]))
        is_renewed = self._is_caught(step) or step in noted_steps(self._records)
        return (is_revived and is_renewed) or step in self.revivable_steps()

    async def _report(self, steps: list[str], cause: Cause, *, is_repeated: bool = False) -> None:
        records = self._records
        last = last_hold_up(records)
        requests = given_up(records.loaded)
        names = tuple(dict.fromkeys(map(self._cleanups.name_of, steps)))
        shields = self._cancellation.shields
        pivots = {step for step in steps if BEGUN + step in records}
        shielded = (shields.spared | shields.failed_earlier) - shields.of_sagas - pivots
        hold_up = HoldUp(
            names,
            cause if names else last.cause,
            len(requests),
            shielded=self._names_among(steps, shielded),
            at_pivot=self._names_among(steps, pivots),
            past_pivot=self._names_among(steps, shields.of_sagas),
        )
        if hold_up != last:
            await records.note(next_hold_up_key(records), hold_up.as_record())
        missed = [name for name in requests[last.requests :] if not self._has_taken_effect(name)]
        for name in missed:
            why = "it does not wait for such a step"
            if (child := self._running_child(name)) is not None:
                why = f"it waits for the end of its child {child}. Give up a step of that child"
            log.warning(
                "%s: give_up=%r has changed nothing so far: %s", self._records.workflow, name, why
            )
        if names and (is_repeated or missed or not set(names) <= set(last.steps)):
            self._warn_of(hold_up)

    def _warn_of(self, hold_up: HoldUp) -> None:
        workflow = self._records.workflow
        awaited = set(self._asking) - set(self._failed)
        if asks := [step for step in hold_up.steps if step in awaited]:
            names = ", ".join(map(repr, asks))
            log.info("%s: its cancellation waits for the reply to %s", workflow, names)
        hold_up = replace(hold_up, steps=tuple(step for step in hold_up.steps if step not in asks))
        if not hold_up.steps:
            return
        is_refused = any(map(self._is_refused, self._failed))
        supply = SUPPLY_LOST if hold_up.cause == "retried" or is_refused else ""
        caution = CHECK_LOST + supply if self._is_lost else ""
        ways = hold_up.ways_on(workflow)
        if is_refused and not hold_up.repeats_nothing:
            force = command_line("retry", workflow, options=["--force"])
            ways.insert(0, f"To force a retry, if no later step has compensated: {force}")
        ways_on = caution + ". ".join(ways)
        log.warning("%s: its cancellation %s. %s", workflow, hold_up.summary, ways_on)

    def _names_among(self, steps: list[str], chosen: set[str]) -> tuple[str, ...]:
        """Returns the names of those `steps` that are in `chosen`, in order and without repeats."""
        names = (self._cleanups.name_of(step) for step in steps if step in chosen)
        return tuple(dict.fromkeys(names))

    def _running_child(self, name: str) -> object:
        """Returns the id of a call's child if that child has not ended, or else `None`."""
        end = history.child_end_key(self._records, name)
        return None if end is None or end in self._records else self._records[keys.CHILD + name]

    def _has_taken_effect(self, name: str) -> bool:
        """Returns whether `give_up=name` has had an effect, such as making the call raise."""
        if name == kind_of(self._records).name_of_whole:
            return True  # this name stands for the whole workflow, not for one call
        if name in unseen_calls(self._records):  # [RUN-ADDED-UNSEEN]
            return True
        is_at_gate = name in map(self._cleanups.name_of, self._cancellation.chooser.calls_at_gate())
        if name.startswith(STOPPING) or (is_at_gate and self._running_child(name) is None):
            return True
        if AWAITED_SINCE in self._records and has_failed_child(self._records, name):
            return True  # the cancellation does not wait for that child any more
        point = history.cancellation_point(self._records)
        is_chosen = point is not None and self._cleanups.name_of(point.call) == name
        markers = (keys.TOLD + name, keys.TOLD + keys.EACH + name)
        return is_chosen or any(marker in self._records for marker in markers)
