"""Cancels a child with `cancellable=True` when the workflow cancels the call's task.

    hotel = asyncio.create_task(run.child("hotel", "hotel/1", returns=str, cancellable=True))
    await run.awaiting("changed my mind", bool)
    hotel.cancel()

Such a child is *dropped*. Cancelling a child cannot be undone, and so waits until every later pass
has to cancel the task too. Test: `test_a_child_is_cancelled_with_its_task`.

[RUN-CHILD-CANCELLABLE] When the workflow cancels the task of a call with `cancellable=True`, the
    child is cancelled, also while steps run and after a crash. Nobody waits for the child's
    cleanup, unless the call is made again. A suspension, a shutdown, a lost claim and a failure
    after which the workflow is retried cancel no child.
"""

import asyncio
import contextvars
from asyncio.tasks import sleep
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from durable_core import keys
from durable_core.contract import Durable
from durable_core.engines.failures import steps_behind
from durable_core.errors import Cancelled, Fenced, shortened
from durable_flow.runtime import history
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._failure_report import failed_steps_in
from durable_flow.runtime._introspection.blocks import errors_passing_through
from durable_flow.runtime._introspection.tasks import errors_in_task_groups
from durable_flow.runtime._operations.family import cancel_child, cancel_if_started
from durable_flow.runtime.history._revived_children import is_following

_REASON = "the task that awaited it was cancelled"
# The seconds until the first recheck of a child that cannot be cancelled yet. The pause then
# doubles.
_POLL = 0.02
_LONGEST_POLL = 0.5


def check_cancellable(key: str, cancellable: object) -> None:
    """Refuses an option that is not a bool, such as the text "False"."""
    if cancellable is not None and type(cancellable) is not bool:
        given = shortened(cancellable)
        raise TypeError(f"child {key!r} was given cancellable={given}: write True or False")


@dataclass(frozen=True, slots=True)
class _Drop:
    """A child to cancel, because the workflow has cancelled the task of its call.

    Attributes:
        causes: The steps whose unrecorded exceptions may have led to cancelling the task.
        changes: How many changes of the order must be recorded for a replay to cancel the task too.
    """

    child: str
    causes: list[str]
    changes: int


class DroppedChildren:
    """Cancels the children with `cancellable=True` whose tasks the workflow has cancelled."""

    def __init__(self, replay: Replay, durable: Durable | None) -> None:
        self._replay = replay
        self._durable = durable
        # The background task runs in this context, so that it does not count as a branch of the
        # workflow.
        self._context = contextvars.copy_context()
        self._task: asyncio.Task[None] | None = None
        self.pending: dict[str, _Drop] = {}

    def add(self, key: str, child: str) -> None:
        """Notes that the workflow has cancelled a call."""
        replay = self._replay
        is_for_tool = replay.interceptor is not None and not replay.interceptor.may_record(key)
        if self._durable is None or is_for_tool:
            return
        unrecorded = replay.failures.unrecorded
        causes = [*unrecorded.steps_in_view(), *unrecorded.due]
        self.pending.setdefault(key, _Drop(child, causes, replay.order.log.required))
        self.begin()

    def keep_if_repeated(self, key: str) -> None:
        """Keeps the child of a call that is repeated after an exception that has no record.

            for _ in range(3):
                with suppress(ExceptionGroup):
                    async with asyncio.TaskGroup() as group:
                        group.create_task(run.step("pay", pay))  # raises once
                        group.create_task(run.child("hotel", ..., cancellable=True))
                    break

        On replay "pay" returns at once, and nothing cancels the task.
        Test: `test_a_loop_that_repeats_a_failed_group_keeps_its_child`.
        """
        if (drop := self.pending.get(key)) is not None:
            unrecorded = self._replay.failures.unrecorded
            if not all(self._is_recorded(step) or step in unrecorded.due for step in drop.causes):
                del self.pending[key]

    def _is_recorded(self, step: str) -> bool:
        unrecorded = self._replay.failures.unrecorded
        return step in unrecorded.recorded and step not in unrecorded.errors

    # While the pass runs

    def begin(self) -> None:
        """Cancels the children in the background, since a step may keep the pass busy for long."""
        if self.pending and (self._task is None or self._task.done()):
            self._task = asyncio.Task(self._cancel_when_settled(), context=self._context)

    async def _cancel_when_settled(self) -> None:
        pause = _POLL
        while self.pending and not self._replay.calls.state.is_over:
            if self._goes_on():
                # If the error persists, the end of the pass raises it.
                with suppress(Exception, Fenced):
                    await self.cancel_settled()
            await sleep(pause)
            pause = min(2 * pause, _LONGEST_POLL)

    def _goes_on(self) -> bool:
        """Returns whether the workflow is continuing normally, and is not about to be retried.

            async with asyncio.TaskGroup() as group:
                group.create_task(run.child("hotel", ..., cancellable=True))
                group.create_task(run.step("pack", pack))  # takes a while to stop
                raise ConnectionError

        Test: `test_a_failure_that_is_retried_cancels_no_child`.
        """
        calls = self._replay.calls
        has_ended = calls.main_task is None or calls.main_task.done()
        if not calls.is_steady or (has_ended and not calls.state.has_returned):
            return False
        for task in {*calls.lane.branches(), *self._replay.order.callers()}:
            on_their_way = (*errors_in_task_groups(task), *errors_passing_through(task))
            if any(map(self._may_cause_retry, on_their_way)):
                return False
        return True

    def _may_cause_retry(self, error: BaseException) -> bool:
        """Returns whether an exception of the workflow's own code may lead to a retry.

        The exceptions of steps are tracked in `_Drop.causes` instead.
        """
        if not isinstance(error, Exception) or isinstance(error, Cancelled):
            return False
        return not failed_steps_in(error) and self._replay.failures.is_retried(error)

    def stop(self) -> asyncio.Task[None] | None:
        """Cancels the background task, if any, and returns it."""
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
        return task

    # Cancelling the children, also when the pass suspends or fails

    async def cancel_settled(self) -> None:
        """Cancels the children whose tasks every later pass is sure to cancel too."""
        if self._replay.order.log.is_replaying:
            return
        drops = self.pending.items()
        await self._cancel([key for key, drop in drops if all(map(self._is_recorded, drop.causes))])

    async def cancel_after(self, error: BaseException) -> None:
        """Cancels the children that no retry of a failed pass will wait for.

            hotel.cancel()  # it has lost a race
            await run.step("hostel", book_hostel)  # raises at once, on every attempt

        Cancelling the task has not followed from the failure, so the child is cancelled without
        waiting for the retry.
        Test: `test_a_later_failure_does_not_keep_the_child`.
        """
        failures = self._replay.failures
        # Without a worker's retry policy, the caller may run the workflow again after any error.
        if failures.will_retry is None:
            return
        if failures.final_steps or not failures.will_retry(error):
            await self._cancel(list(self.pending))
        elif steps_behind(error, failures.errors):
            await self.cancel_settled()

    async def _cancel(self, names: list[str]) -> None:
        replay = self._replay
        for key in names:
            drop = self.pending.get(key)
            if drop is None or not self._is_started(key, drop.child):
                continue
            if self._may_be_running(key, drop.child):
                await replay.admission.record_empty_reads()
                if replay.order.log.saved < drop.changes:
                    await replay.order.log.save()
                await replay.records.claim.insist(key, partial(self._send, key, drop.child))
            self.pending.pop(key, None)

    def _is_started(self, key: str, child: str) -> bool:
        """Returns whether a child may exist, and no call is starting it now."""
        records = self._replay.records
        if keys.CHILD + key in records:
            return True
        return keys.STARTING + child in records and not self._replay.calls.is_under_way(key)

    def _may_be_running(self, key: str, child: str) -> bool:
        records = self._replay.records
        is_revived = history.next_attempt_due(records, key) is not None and key not in records
        return is_revived or is_following(records, key) or keys.ENDED + child not in records

    async def _send(self, key: str, child: str) -> None:
        assert self._durable is not None  # `add` ignores all children otherwise
        records = self._replay.records
        with records.crossing():
            if keys.CHILD + key in records:
                await cancel_child(self._durable, child, _REASON, is_final=False)
            else:  # a crash has interrupted the child's start
                await cancel_if_started(self._durable, child, records.parent_record(key), _REASON)
