"""Finds the cleanups that still wait when the workflow function has ended.

    async def rent(run, name):
        try:
            await run.awaiting(f"done {name}", bool)
        finally:
            await run.sleep(f"drain {name}", HOUR)
            await run.step(f"give back {name}", give_back, name)

    await asyncio.gather(rent(run, "a"), rent(run, "b"))  # raises as soon as "a" has cleaned up

Tests: `test_cancel_skipped_cleanup.py`.

[RUN-CANCEL-SIBLING-WAITS] A cancelled workflow does not end while a branch that handles its
    cancellation waits: for a sleep, a signal, a message or a child. It does not wait for a task
    that such a cleanup has left behind, nor for a shield or a fallback in the background.
"""

import asyncio

from durable_core.contract import Wait
from durable_core.engines.failures import leaves
from durable_core.errors import Cancelled
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups, is_for_step
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.cancellation.stage import Stage
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._engine.suspension.call import is_gate
from durable_flow.runtime._introspection.tasks import Task, exceptions_handled_by, tasks_awaited_by


class Unfinished:
    """The waits that were open when the function of a cancelled workflow ended.

    Attributes:
        of_cleanups: What the cleanups and the shields wait for.
        at_gate: The waits of the calls at the gate.
    """

    def __init__(
        self, calls: Calls, records: Records, stage: Stage, cleanups: Cleanups, shields: Shields
    ) -> None:
        self._calls = calls
        self._records = records
        self._stage = stage
        self._cleanups = cleanups
        self._shields = shields
        self.of_cleanups: tuple[Wait, ...] = ()
        self.at_gate: tuple[Wait, ...] = ()

    def collect(self) -> None:
        """Finds these waits, before the end of the pass cancels their calls."""
        waiting = self._calls.all_waits()
        cleaning = (
            _calls_in_cleanups(self._calls, self._cleanups) if self._stage.is_delivered else ()
        )
        self.of_cleanups = tuple(
            wait
            for call, wait in waiting.items()
            if call in cleaning or self._cleanups.is_for_protected_step(wait)
        )
        self._collect_shielded()
        self.at_gate = tuple(filter(is_gate, waiting.values()))

    def _collect_shielded(self) -> None:
        """Adds the shielded retries and children to wait for after the function has ended.

            await asyncio.gather(asyncio.shield(run.child("ship", ...)), run.awaiting("paid", bool))

        Test: `test_a_function_that_has_ended_waits_for_its_shield`.
        """
        order = self._calls.order
        if not self._stage.is_delivered or self._calls.state.is_over or order is None:
            return
        waits = self._calls.all_waits()
        shielded = self._shields.protected_among(waits)
        timed_out = self._shields.timed_out(shielded, order.deadlines.is_over_after_end)
        for call in shielded:
            wait = waits[call]
            is_retry = wait.due is not None and is_for_step(self._records, wait)
            is_child = wait.kind == "child" and self._shields.is_still_awaited(call)
            if (is_retry or is_child) and call not in timed_out and wait not in self.of_cleanups:
                self.of_cleanups += (wait,)
        if not self.of_cleanups:
            self._shields.log_unfinished(shielded)


def _calls_in_cleanups(calls: Calls, cleanups: Cleanups) -> set[Call]:
    """Returns the waiting calls of the branches that handle a cancellation, and of their tasks.

        finally:
            await asyncio.wait_for(run.awaiting("returned", bool), 60)

    The workflow function has ended, so the pass does not suspend in the usual way. This function
    therefore also schedules a wakeup for such a timeout.
    Test: `test_the_workflow_waits_for_the_cleanup_of_its_slower_branch`.
    """
    cleaning = set(filter(_handles_cancellation, calls.lane.paths()))
    awaited = set[Task]().union(*map(tasks_awaited_by, cleaning))

    def is_part_of_cleanup(task: Task) -> bool:
        # `awaited` does not include a task inside a shield, so also check who created the task.
        is_helper = cleanups.is_created_in_cleanup(task) and _has_creator_in(task, cleaning)
        return is_helper or task in awaited

    waits = calls.all_waits().items()
    found = {call for call, wait in waits if not is_gate(wait) and is_part_of_cleanup(call.task)}
    if found and calls.order is not None:
        for timer in calls.lane.timers.pending.values():
            if timer.task is not None and is_part_of_cleanup(timer.task):
                calls.order.deadlines.is_over_after_end(timer)
    return found


def _handles_cancellation(task: Task) -> bool:
    errors = (leaf for error in exceptions_handled_by(task) for leaf in leaves(error))
    return any(isinstance(error, Cancelled | asyncio.CancelledError) for error in errors)


def _has_creator_in(task: Task, tasks: set[Task]) -> bool:
    place = task.get_context().get(branch)
    return place is not None and not tasks.isdisjoint(place.living_ancestors())
