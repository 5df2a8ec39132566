"""Special case: branches alternate, and no two of their calls overlap. [RUN-ORDER-ALONE]

    async def branch(name):
        for number in (1, 2):
            async with lock:
                await run.step(f"{name} {number}", work)  # a 1, b 1, a 2, b 2

No call needs a position, so the history would have no order. The next pass would take the history
for old, and the first branch would get ahead: see `old_history`. So the history gets an empty
order. Test: `test_branches_that_take_turns_at_a_lock_do_so_again`.
"""

from weakref import ref

from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._introspection.tasks import Task, awaited_by, blocked_at


class Interleaving:
    """Notices that other branches run between calls that do not overlap."""

    def __init__(self, calls: Calls) -> None:
        self._lane = calls.lane
        self.last_caller: ref[Task] | None = None
        self.is_noticed: bool = False

    def notice_handover(self, caller: Task) -> None:
        """Sets `is_noticed` if the previous call's branch now waits at a lock, event or queue."""
        last = None if self.last_caller is None else self.last_caller()
        self.last_caller = ref(caller)
        if last is None or last is caller:
            return
        if blocked_at(last) is not None:
            self.is_noticed = True

    def notice_runnable(self, caller: Task) -> None:
        """Sets `is_noticed` if another branch is ready to run while this call does its work.

            task = asyncio.create_task(prepare())  # makes no call
            await run.step("a", work)  # an inline return would come before `prepare` has run

        Test: `test_a_branch_without_calls_runs_during_a_recorded_step_too`.
        """
        if not self.is_noticed:
            others = (task for task in self._lane.branches() if task is not caller)
            self.is_noticed = any(awaited_by(task) is None for task in others)
