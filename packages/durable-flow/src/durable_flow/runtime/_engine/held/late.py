"""Holds a step or a child that a branch calls after the workflow function has returned.

    asyncio.create_task(buy_from(run, "slow"))  # gets its quote after the return, and orders too
    return await buy_from(run, "fast")

Such a call is *late*. The engine cannot tell whether it is a mistake, as from the loser of a race,
or intended, as a mail that a background task sends.
Tests: `test_late_steps.py`.

[RUN-STEP-LATE] A step or a child that a branch calls after the workflow function has returned does
    not begin, and the workflow is held with `LateStep`. So it is for an item of `each` that gets
    its turn only then. That does not apply to the calls of a cleanup, nor to a workflow whose
    history is past such a call.
"""

from collections.abc import Iterable

from durable_core.errors import LateStep
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.held.waiting import HeldCalls
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._introspection.cleanup_blocks import (
    cleanup_in,
    running_frames,
    waiting_frames,
)
from durable_flow.runtime._introspection.tasks import tasks_awaited_by


class LateCalls:
    """Holds the steps and children that are called after the workflow function has returned.

    Attributes:
        lines: The source line of each such call, by its name.
    """

    def __init__(self, calls: Calls, records: Records, held: HeldCalls) -> None:
        self._calls = calls
        self._workflow = records.workflow
        self._held = held
        self.lines: dict[str, str] = {}
        self._is_past_one = False
        self._in_time: set[str] = set()

    def exempt_items(self, first_items: Iterable[str]) -> None:
        """Keeps the first items of a `run.each` from counting as called after the return.

        They begin together with the `each`, although a replay may call them only after the return.

        Test: `test_twin_a_branch_that_begins_no_new_work_lets_the_workflow_finish`.
        """
        if not self._calls.state.has_returned:
            self._in_time.update(first_items)

    def add_effect(self, key: str, function: object, line: str) -> None:
        """Adds a step or a child that the running task calls after the return."""
        is_exempt = self._is_past_one or key in self._in_time
        if is_exempt or self._calls.state.is_over or self._is_in_cleanup():
            return
        # An item of a `run.each` does not show that the history is past a late call. Items have no
        # recorded order, so a replay may be late for one that was originally in time.
        if key not in self._calls.each_of and self._held.was_let_through(key, function):
            self._is_past_one = True
        else:
            self.lines[key] = line

    async def admit(self, call: Call) -> None:
        """Holds a call until the pass ends, if it was made after the workflow function returned."""
        while (line := self.lines.get(call.key)) is not None:
            await self._held.hold(call, LateStep(self._workflow, call.key, line))

    def _is_in_cleanup(self) -> bool:
        """Returns whether the caller is in a cleanup, or a cleanup has created or awaits its task.

            finally:  # of a task that the workflow function has cancelled as it returned
                await asyncio.shield(run.step("release", release))

        Test: `test_twin_a_branch_that_begins_no_new_work_lets_the_workflow_finish`.
        """
        caller = self._calls.current_task()
        if cleanup_in(running_frames(caller)) is not None:
            return True
        place = branch.get(None)
        lineage = {caller, *(() if place is None else place.living_ancestors())}
        others = (task for task in self._calls.lane.paths() if task is not caller)
        cleaning = (task for task in others if cleanup_in(waiting_frames(task)) is not None)
        return any(not lineage.isdisjoint(tasks_awaited_by(task)) for task in cleaning)
