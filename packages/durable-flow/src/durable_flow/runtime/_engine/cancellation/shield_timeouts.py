"""Finds the timeouts that limit how long a cancellation waits for a shield.

    await asyncio.wait_for(asyncio.shield(run.child("approval", ...)), 5)  # nobody approves

`Cancelled` is raised only once the shield has ended, and timers normally do not fire before
`Cancelled` is raised. So each would wait for the other forever.
Tests: `test_cancel_shield_timeouts.py`. [RUN-CANCEL-SHIELD-TIMEOUT]
"""

from collections.abc import Collection, Iterable
from weakref import WeakSet

from durable_flow.runtime._engine.cancellation.strays import Strays
from durable_flow.runtime._engine.lane.timers import Timer, Timers
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._introspection.cleanup_blocks import waiting_frames
from durable_flow.runtime._introspection.tasks import Task, tasks_awaited_by
from durable_flow.runtime._introspection.unwinding import awaits_only_once


class ShieldTimeouts:
    """Tracks the timeouts around the shielded calls of one pass.

    Attributes:
        below: For each timer, the tasks that the timer's task has awaited. A timer stays here after
            it ends, because the workflow waits for some shields after its function has ended.
        with_steps: The tasks that have called a step, and their ancestors.
    """

    def __init__(self, timers: Timers, strays: Strays) -> None:
        self._timers = timers
        self._strays = strays
        self.below: dict[Timer, WeakSet[Task]] = {}
        self.with_steps: WeakSet[Task] = WeakSet()

    def mark_step_in(self, task: Task) -> None:
        """Adds a task that calls a step, and its ancestors, to `with_steps`."""
        self.with_steps.update(self._strays.lineage(task))

    def forget(self) -> None:
        """Drops the references to the timers, which would keep the pass alive."""
        self.below.clear()

    def collect_pending(self) -> None:
        """Notes which tasks each pending timer limits. Call this when the workflow is idle."""
        for timer in self._timers.pending.values():
            self._collect(timer)

    def collect_above(self, task: Task) -> None:
        """Notes which tasks the timers of `task` and of its ancestors limit.

        This cannot wait until the workflow is idle, because a replay may end the timers sooner.
        """
        for above in self._strays.lineage(task):
            for timer in self._timers.set_by(above):
                if task not in self.below.get(timer, ()):
                    self._collect(timer)

    def _collect(self, timer: Timer) -> None:
        self.below[timer] = WeakSet(tasks_awaited_by(timer.task) - {timer.task})

    def limiting(self, calls: Collection[Call]) -> dict[Timer, list[Call]]:
        """Returns each timer that is allowed to end all `calls` inside it, with those calls."""
        around = {timer: self._inside(timer, calls) for timer in self.below}
        return {
            timer: inside
            for timer, inside in around.items()
            if inside and all(self._may_end(timer, call) for call in inside)
        }

    def _inside(self, timer: Timer, calls: Iterable[Call]) -> list[Call]:
        below = self.below[timer]
        return [call for call in calls if call.task is timer.task or call.task in below]

    def _may_end(self, timer: Timer, call: Call) -> bool:
        """Returns whether a timeout may end a shielded call.

        It may if the call could wait forever, and no shielded branch would be left half done:

            await asyncio.wait_for(asyncio.shield(both_sides()), 5)  # "debit", a child, "credit"

        The timeout would end the shield, and "credit" would raise `Cancelled`.
        Test: `test_twin_a_shielded_branch_with_steps_runs_to_its_end`.
        """
        wait = call.wait
        if wait is None or (wait.kind == "time" and wait is not call._pause):  # pyright: ignore[reportPrivateUsage]
            return False
        strays, below = self._strays, self.below[timer]
        lineage = strays.lineage(call.task)
        exposed = [task for task in lineage if not below.isdisjoint(strays.shielded_tasks(task))]
        frames = (frame for task in exposed for frame in waiting_frames(task))
        return self.with_steps.isdisjoint(exposed) and all(map(awaits_only_once, frames))
