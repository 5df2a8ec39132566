"""Whether a workflow may have compensated for the failure of a step, which must then not run again.

    try:
        ...  # falls back to "second carrier" in `except`, which fails
        is_shipped = True
    finally:
        if not is_shipped:
            await run.step("refund", refund)

If "second carrier" ran again, a refunded order would be shipped. An "unlock" without the `if` runs
however that step ends, and so is no reaction.

Test: `test_reviving_after_the_deadline_runs_no_step_whose_failure_was_compensated`.
Clauses: [RUN-CANCEL-DEADLINE]
"""

from dataclasses import dataclass
from weakref import WeakKeyDictionary

from durable_core._introspection.cleanup_blocks import Cleanup
from durable_core._introspection.tasks import Task


@dataclass(frozen=True, slots=True)
class _NotedCall:
    """A call. `branch` stands for its task, and is `None` for the main task."""

    key: str
    branch: object
    cleanup: Cleanup | None


class Reactions:
    """The calls of one pass, in their order."""

    def __init__(self) -> None:
        self._calls: list[_NotedCall] = []
        self._branches: WeakKeyDictionary[Task, object] = WeakKeyDictionary()

    def note_call(self, key: str, task: Task | None, cleanup: Cleanup | None) -> None:
        """Notes a call. `task` is `None` for the main task."""
        branch = None if task is None else self._branches.setdefault(task, object())
        self._calls.append(_NotedCall(key, branch, cleanup))

    def has_acted_on(self, step: str) -> bool:
        """Returns whether a later call may be due to the failure of a cleanup step.

            await asyncio.gather(book(run, "a"), book(run, "b"))  # the refund of "a" fails

        The steps that "b" takes meanwhile are no reaction.
        Test: `test_reviving_after_the_deadline_runs_it_again`.
        """
        positions = {call.key: position for position, call in enumerate(self._calls)}
        position = positions.get(step)
        if position is None or (own := self._calls[position].cleanup) is None:
            return True
        siblings = {call.branch for call in self._calls[:position]}
        siblings -= {None, self._calls[position].branch}
        return any(
            call.branch not in siblings if call.cleanup is None else _may_undo(call.cleanup, own)
            for call in self._calls[position + 1 :]
        )


def _may_undo(later: Cleanup, failed: Cleanup) -> bool:
    """Returns whether a cleanup may have run only because a step of an earlier one has failed."""
    if not later.handlers <= failed.handlers:
        return True
    may_be_fallback = bool(failed.handlers)
    return may_be_fallback and not later.conditional <= failed.blocks
