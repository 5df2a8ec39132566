"""Finds the steps and children that have followed a failure, and so may have compensated for it.

    try:
        await run.step("ship", ship)  # fails
    except ConnectionError:
        await run.step("refund", refund)  # a retry must not ship after this
        raise

The engine cannot tell a refund from a harmless step, and a branch can learn of a failure in any
way. So each later step or child counts, in whichever branch.
Tests: `test_refused_retries.py`.

[RUN-RETRY-FOLLOWED] A retry of a failed workflow runs a failed call again only if no branch has
    made a step or a child since the workflow got that failure. Otherwise the retry replays the
    failure, and the reason names both calls and the ways on. `run.tag`, `run.tell`, a sleep and
    a wait do not count. The rule also holds for a workflow that has failed under an earlier
    release.
[RUN-RETRY-FORCE] A forced retry overrides that rule, once. The failed calls run again under their
    names, and no finished step does. It never reopens a saga that is undone.
"""

import asyncio
from collections.abc import Iterable

from durable_core.engines.failures import is_raised_by_workflow, may_be_bug, origins_of
from durable_flow.runtime import history
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.tasks import errors_in_task_groups, errors_of_group_body
from durable_flow.runtime.history._refusals import standing_refusal
from durable_flow.runtime.history._revived_children import has_failed_child

_UNDOES_NOTHING = "_durable_undoes_nothing"


def undoes_nothing[F](function: F) -> F:
    """Marks a step function of the engine that only reports, and so compensates for nothing."""
    setattr(function, _UNDOES_NOTHING, True)
    return function


def only_reports(function: object) -> bool:
    """Returns whether a step function has the mark of `undoes_nothing`."""
    return getattr(function, _UNDOES_NOTHING, False) is True


def is_repeatable(records: Records, call: str) -> bool:
    """Returns whether a retry of the workflow could run a failed call again.

    A failure that the step declares in `failures=` counts as a result, and is never repeated.
    """
    return history.exhausted_key(records, call) is not None or has_failed_child(records, call)


class Followers:
    """Tracks the failures that the workflow has got in one pass, and the calls made after them.

    The *follower* of a failure is the first step or child that the workflow calls after it.

    Attributes:
        of_bugs: The calls made while handling an exception that may be a bug, which a deploy can
            fix.
        aside: The calls that a replay may reach while it skips earlier ones: those in the handler
            of an exception that the workflow raised itself, and a `tag` or `tell` in any handler.
        left: A call that an earlier pass made after a failure, if this pass ended without it.
    """

    def __init__(self, calls: Calls, records: Records) -> None:
        self._calls = calls
        self._records = records
        # The failed calls that no step or child has followed yet, oldest first.
        self._unfollowed: dict[str, None] = {}
        # The other failed calls, each with the first step or child that followed it.
        self._followed: dict[str, str] = {}
        self.of_bugs: set[str] = set()
        # Each first step or child after a task has ended with what may be a bug.
        self._after_tasks: set[str] = set()
        self.aside: set[str] = set()
        self._reports: set[str] = set()  # the calls of `tag` and `tell`
        self.left: str | None = None
        # The value of `lane.causes`, a count of events, when the task groups were last searched for
        # errors.
        self._searched_at = -1

    # While the pass runs

    def add_failure(self, key: str) -> None:
        """Adds a step or a child that raises its failure in the workflow."""
        self._followed.pop(key, None)
        self._unfollowed[key] = None

    def add_effect(self, key: str, function: object, in_thread: BaseException | None) -> None:
        """Notes that the workflow calls a step or a child, which may follow from a failure.

        `in_thread` is the exception that the thread of a `def` workflow is handling, if any.
        """
        handled = self._calls.lane.handled_exception() or in_thread
        place = branch.get(None)
        follows_bug = place is not None and place.follows_bug
        # This is `only_reports(function)`, inlined because it runs for every step.
        if getattr(function, _UNDOES_NOTHING, False) is True:
            self._reports.add(key)
            if handled is not None or follows_bug:
                self.aside.add(key)
            return
        may_follow = self._unfollowed or self._calls.lane.has_met_bug
        if self._calls.state.is_over or not (may_follow or handled is not None or follows_bug):
            return
        if place is not None and place.take_bug():
            self._after_tasks.add(key)
        if key not in self._calls.each_of:
            self.add_follower(key)
        errors = list(self._behind(handled))
        if follows_bug or any(map(may_be_bug, errors)):
            self.of_bugs.add(key)
        if follows_bug or any(map(is_raised_by_workflow, errors)):
            self.aside.add(key)

    def follows_bug(self, key: str) -> bool:
        """Returns whether a call follows a possible bug, so that every replay has to reach it.

        Clauses: [RUN-RETRY-HANDLER]
        """
        return key in self.of_bugs or key in self._after_tasks

    def passes_nothing(self, key: str) -> bool:
        """Returns whether a replay can reach a call without passing those recorded before it.

            try:
                check(order)  # added, and raises
                await run.step("ship", ship)  # recorded
            finally:
                await run.step("unlock", unlock)  # recorded

        Test: `test_a_recorded_cleanup_passes_nothing`. [RUN-HISTORY-AHEAD]
        """
        return key in self.aside or key in self._reports

    def add_follower(self, key: str) -> None:
        """Notes that a call follows all failures so far. A whole `run.each` is one call."""
        # Repeating the failed call itself does not compensate for it.
        self._unfollowed.pop(key, None)
        self._followed.update(dict.fromkeys(self._unfollowed, key))
        self._unfollowed.clear()

    def _behind(self, handled: BaseException | None) -> Iterable[BaseException]:
        """Returns the exceptions because of which the caller is in a handler.

            async with asyncio.TaskGroup() as group:
                group.create_task(pack(order["adress"]))  # a bug
                group.create_task(ship_or_refund())  # is cancelled, and refunds in `finally`

        Test: `test_the_cleanup_of_a_task_that_a_bug_has_cancelled_counts`.
        """
        if not isinstance(handled, asyncio.CancelledError):
            return () if handled is None else origins_of(handled, set())
        lane = self._calls.lane
        # Search only once for each event, since a group may cancel many tasks together.
        if self._searched_at == lane.causes:
            return ()
        self._searched_at = lane.causes
        errors: list[BaseException] = []
        for task in set(lane.branches()) - {self._calls.current_task()}:
            errors += errors_in_task_groups(task)
            errors += errors_of_group_body(task, (Exception,))
        return errors

    # When the workflow fails

    def of_call(self, key: str) -> str | None:
        """Returns the first step or child that the workflow called after a call's failure, if any.

        A deploy may have removed that step since. So this also reads the record of an earlier
        refusal to retry the call.
        Test: `test_a_deploy_that_removes_the_refund_does_not_end_the_refusal`.
        """
        if key in self._followed:
            return self._followed[key]
        refusal = standing_refusal(self._records)
        return refusal.follower if refusal is not None and key in refusal.calls else None

    def mark_left(self, follower: str) -> None:
        """Notes that this pass ends without reaching a call that had followed a failure."""
        self.left = follower

    def is_refused(self, key: str) -> bool:
        """Returns whether a retry must not rerun a failed call, as a step or child followed it."""
        return is_repeatable(self._records, key) and self.of_call(key) is not None

    def unrefused(self, calls: Iterable[str]) -> list[str]:
        """Returns those of `calls` for which `is_refused` is false."""
        return [key for key in calls if not self.is_refused(key)]

    def followed_by(self, follower: str) -> list[str]:
        """Returns the failed calls after which `follower` was the first step or child."""
        return [key for key, first in self._followed.items() if first == follower]
