"""Finds the steps and children that have followed a failure, and so may have compensated for it.

    try:
        await run.step("ship", ship)  # fails
    except ConnectionError:
        await run.step("refund", refund)  # a retry must not ship after this
        raise

Nothing tells a refund from a harmless step, and a branch can learn of a failure in any way. So each
later step or child counts, in whichever branch. Tests: `test_refused_retries.py`.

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
    """Marks a step function of the engine that only reports, and so is no follower."""
    setattr(function, _UNDOES_NOTHING, True)
    return function


def only_reports(function: object) -> bool:
    """Returns whether a step function has the mark of `undoes_nothing`."""
    return getattr(function, _UNDOES_NOTHING, False) is True


def is_repeatable(records: Records, call: str) -> bool:
    """Returns whether a new round would withdraw a call's failure. A declared one is a result."""
    return history.exhausted_key(records, call) is not None or has_failed_child(records, call)


class Followers:
    """The failures that the workflow has got in one pass, and what it has made since.

    Attributes:
        of_bugs: The calls in the handlers of exceptions that a deploy can take away.
        aside: The calls that a replay may make without those before them: in the handler of the
            workflow's own exception, or a `tag` or `tell` in any handler.
        left: A call that has followed a failure, if this pass has ended without it.
    """

    def __init__(self, calls: Calls, records: Records) -> None:
        self._calls = calls
        self._records = records
        self._unfollowed: dict[str, None] = {}  # the failed calls, in order
        self._followed: dict[str, str] = {}  # the other failed calls, each with its first follower
        self.of_bugs: set[str] = set()
        self._after_tasks: set[str] = set()  # the first calls after tasks that bugs have ended
        self.aside: set[str] = set()
        self._reports: set[str] = set()  # the calls of `tag` and `tell`
        self.left: str | None = None
        self._searched_at = -1  # the cause of the lane at which task groups were last searched

    # While the pass runs

    def add_failure(self, key: str) -> None:
        """Adds a step or a child that raises its failure in the workflow."""
        self._followed.pop(key, None)
        self._unfollowed[key] = None

    def add_effect(self, key: str, function: object, in_thread: BaseException | None) -> None:
        """Adds a step or a child. `in_thread` is the exception that a `def` workflow handles."""
        handled = self._calls.lane.handled_exception() or in_thread
        place = branch.get(None)
        follows_bug = place is not None and place.follows_bug
        if getattr(function, _UNDOES_NOTHING, False) is True:  # saves a call in each step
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
        """Returns whether a call needs the marker of a handler. [RUN-RETRY-HANDLER]"""
        return key in self.of_bugs or key in self._after_tasks

    def passes_nothing(self, key: str) -> bool:
        """Returns whether the end of a call says nothing of the calls recorded before it.

            try:
                check(order)  # added, and raises
                await run.step("ship", ship)  # recorded
            finally:
                await run.step("unlock", unlock)  # recorded

        Test: `test_a_recorded_cleanup_passes_nothing`. [RUN-HISTORY-AHEAD]
        """
        return key in self.aside or key in self._reports

    def add_follower(self, key: str) -> None:
        """Adds a call that follows all failures so far. An `each` is one call, with all items."""
        self._unfollowed.pop(key, None)  # a repetition compensates for nothing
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
        if self._searched_at == lane.causes:  # once is enough for the many tasks of a group
            return ()
        self._searched_at = lane.causes
        errors: list[BaseException] = []
        for task in set(lane.branches()) - {self._calls.current_task()}:
            errors += errors_in_task_groups(task)
            errors += errors_of_group_body(task, (Exception,))
        return errors

    # When the workflow fails

    def of_call(self, key: str) -> str | None:
        """Returns the first follower of a call's failure, if any.

        A deploy may have removed the handler since, so a recorded refusal counts too.
        Test: `test_a_deploy_that_removes_the_refund_does_not_end_the_refusal`.
        """
        if key in self._followed:
            return self._followed[key]
        refusal = standing_refusal(self._records)
        return refusal.follower if refusal is not None and key in refusal.calls else None

    def mark_left(self, follower: str) -> None:
        """Marks a call that has followed a failure, and that this pass has ended without."""
        self.left = follower

    def is_refused(self, key: str) -> bool:
        """Returns whether only a follower keeps a retry from withdrawing a recorded failure."""
        return is_repeatable(self._records, key) and self.of_call(key) is not None

    def unrefused(self, calls: Iterable[str]) -> list[str]:
        """Returns the calls that are not `is_refused`."""
        return [key for key in calls if not self.is_refused(key)]

    def followed_by(self, follower: str) -> list[str]:
        """Returns the calls whose failures have a step or a child as their first follower."""
        return [key for key, first in self._followed.items() if first == follower]
