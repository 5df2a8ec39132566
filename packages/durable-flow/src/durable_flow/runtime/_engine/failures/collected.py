"""A `StepFailed` that the workflow has *collected*, to raise it once all branches have ended.

A suspension ends the waiting branches too, so the function raises the failure too early.
Tests: `test_collected.py`.

[RUN-COLLECTED] If the function swallows a suspension and then raises a `StepFailed`, the workflow
    waits for the branches that the function awaits, also for their signals and messages, and logs
    that once. A failure that ends a plain `gather`, a `TaskGroup` or `FIRST_EXCEPTION` does not
    wait.

Example of RUN-COLLECTED: "mail" has used up its attempts, and "text" waits for its retry. The
workflow fails when "text" has ended.

    outcomes = await asyncio.gather(
        run.step("mail", mail, retry=RETRY),
        run.step("text", text, retry=RETRY),
        return_exceptions=True,
    )
    for outcome in outcomes:
        if isinstance(outcome, BaseException):
            raise outcome

[RUN-COLLECTED-CANCEL] A cancellation during that wait raises `Cancelled` in the failed calls, and
    reviving the workflow after that wait gives those calls new attempts. Both leave out a failure
    that a step or a child of any branch has followed, and a cancellation also one whose branch has
    gone on to another call. Beside such a failure only the waiting branches get `Cancelled`.
"""

import sys
from collections.abc import Mapping

from durable_core.contract import Wait
from durable_core.engines.failures import leaves, log
from durable_core.errors import Cancelled, StepFailed, Suspended
from durable_flow.runtime._engine.branches import Branch, branch
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._failure_report import list_names
from durable_flow.runtime._introspection.tasks import tasks_awaited_by
from durable_flow.runtime.history._revivals import HAS_WAITED

_MOST_NAMES = 10  # the most call names in one log line


class CollectedFailures:
    """Tracks the calls of one pass that have raised `StepFailed`.

    Attributes:
        failed: The keys of these calls, each until its branch makes another call. Usually empty.
        is_raised_early: Whether the workflow function has raised such a failure only because the
            suspension has ended the other branches.
    """

    def __init__(self, calls: Calls, records: Records) -> None:
        self._calls = calls
        self._records = records
        self.failed: dict[str, None] = {}
        self._of_branch: dict[Branch | None, list[str]] = {}
        self.is_raised_early: bool = False
        # The calls that failed before `Cancelled` was raised. Any failure after that empties the
        # set.
        self._before_delivery: set[str] = set()
        # What the workflow function was waiting for when the pass suspended.
        self._awaited: list[Wait] = []
        # Whether a task that the function awaited was being cancelled when the pass suspended.
        self._is_cancelling_tasks = False

    # Whether the workflow has acted on a failure

    def add_failure(self, key: str) -> None:
        """Adds a call that raises `StepFailed` in the running task."""
        place = branch.get(None)
        if place is None or self._calls.state.is_closed:
            return
        self.failed[key] = None
        self._of_branch.setdefault(place, []).append(key)
        self._calls.call_before_suspension(self._remember_waits)
        if self._calls.cancellation is not None and self._calls.cancellation.is_delivered:
            self._before_delivery.clear()
        else:
            self._before_delivery.add(key)

    def drop_handled(self) -> None:
        """Drops the failures that the running task has handled, as it makes another call."""
        # The failure may come from another branch, which this task has awaited.
        if isinstance(handled := sys.exception(), StepFailed):
            self.failed.pop(handled.key, None)
        for key in self._of_branch.pop(branch.get(None), ()):
            self.failed.pop(key, None)

    # Whether the workflow waits for its other branches before it fails

    def _remember_waits(self, waits: Mapping[Call, Wait]) -> None:
        """Remembers what the workflow function waits for, before the suspension ends its tasks.

            asyncio.create_task(remind_daily(run))
            await asyncio.gather(send(run), run.awaiting("received", bool), return_exceptions=True)

        The failure of `send` waits for "received", and not for the reminder's sleep.
        Test: `test_it_waits_for_a_signal_and_not_for_a_task_in_the_background`.
        """
        tasks = tasks_awaited_by(self._calls.main_task)
        in_foreground = [wait for call, wait in waits.items() if call.task in tasks]
        self._awaited = in_foreground or list(self._calls.state.suspended)
        self._is_cancelling_tasks = any(task.cancelling() for task in tasks)

    def judge_error(self, error: BaseException) -> None:
        """Decides whether the function has raised its error only because the pass suspends.

        A `TaskGroup` that has cancelled its tasks raises the failure together with the suspension
        of their cleanup. Test: `test_twin_a_failure_that_is_not_collected_does_not_wait`.
        """
        has_failure = any(isinstance(leaf, StepFailed) for leaf in leaves(error))
        has_suspension = any(isinstance(leaf, Suspended) for leaf in leaves(error))
        has_ended_group = has_suspension and self._is_cancelling_tasks
        self.is_raised_early = has_failure and bool(self._awaited) and not has_ended_group

    @property
    def has_waited(self) -> bool:
        """Whether the workflow has ever put off a failure, to wait for its other branches."""
        return HAS_WAITED in self._records

    def hides_cancellation(self, error: BaseException) -> bool:
        """Returns whether `error` has only failures that were put off before `Cancelled` came.

            await asyncio.gather(ship_or_apologize(run), rent(run), return_exceptions=True)

        `rent` has cleaned up, and the function raises the first outcome. No cleanup has failed.
        Test: `test_a_branch_cleans_up_beside_a_compensated_failure`.
        """
        return self.has_waited and all(
            isinstance(leaf, StepFailed) and leaf.key in self._before_delivery
            for leaf in leaves(error)
            if not isinstance(leaf, Cancelled)
        )

    async def report_wait(self, error: BaseException) -> None:
        """Records and logs, once, that the workflow waits for other branches before it fails."""
        if not self.has_waited:
            await self._records.note(HAS_WAITED, None)
            log.warning(
                "%s: %s has failed, and the workflow first waits for %s. If a branch polls or "
                "waits for the failed call's work, end that branch in an `except StepFailed` "
                "around the failed call, or use a plain `gather`, which fails immediately",
                self._records.workflow,
                list_names(
                    [leaf.key for leaf in leaves(error) if isinstance(leaf, StepFailed)],
                    _MOST_NAMES,
                ),
                list_names([wait.key for wait in self._awaited], _MOST_NAMES),
            )
