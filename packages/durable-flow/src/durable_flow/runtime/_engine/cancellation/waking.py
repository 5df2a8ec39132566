"""`Waker`: raises `Cancelled` in branches that wait outside a `run` call, such as on a queue."""

import asyncio
from collections.abc import Collection

from durable_core import keys
from durable_core.engines.failures import log
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.landings import Landings
from durable_flow.runtime._engine.cancellation.stage import Stage
from durable_flow.runtime._engine.cancellation.strays import Strays
from durable_flow.runtime._engine.cancellation.targets import Targets
from durable_flow.runtime._engine.suspension import Call, Calls, Outside
from durable_flow.runtime._introspection.futures import is_shared_with_thread
from durable_flow.runtime._introspection.tasks import (
    Task,
    awaited_by,
    bare_futures,
    blocked_at,
    line_of,
    waits_for_peer,
)


class Waker:
    """Ends the waits of branches at a queue, an event, a future or a shield with `Cancelled`."""

    def __init__(
        self,
        calls: Calls,
        workflow: str,
        stage: Stage,
        targets: Targets,
        cleanups: Cleanups,
        strays: Strays,
        landings: Landings,
    ) -> None:
        self._calls = calls
        self._workflow = workflow
        self._stage = stage
        self._targets = targets
        self._cleanups = cleanups
        self._strays = strays
        self._landings = landings

    @property
    def may_hang(self) -> bool:
        """Whether a branch may wait forever, such as on a queue, for one that `Cancelled` ended."""
        return self._is_main_task_stray or bool(self._waiting_cleanups())

    @property
    def _is_main_task_stray(self) -> bool:
        """Whether `Cancelled` was raised in another branch, and has not reached the main task."""
        main_task = self._calls.main_task
        if main_task is None or main_task.done():
            return False
        return self._stage.is_delivered and self._strays.is_stray(main_task)

    def _waiting_cleanups(self) -> list[Task]:
        """Returns the branches that know of the cancellation, and wait on a queue or the like.

        They may be waiting for a branch that `Cancelled` has ended. The task of a `def` workflow is
        left out: it waits for its thread, however long that takes.
        Test: `test_slow_code_in_a_cleanup_loses_no_later_step`.
        """
        if not self._targets.has_raised or self._calls.state.has_returned:
            return []
        waiting = filter(waits_for_peer, self._strays.living())
        aware = (task for task in waiting if not self._strays.is_stray(task))
        return [task for task in aware if not is_shared_with_thread(awaited_by(task))]

    def wake_strays(self, branches: Collection[Task], outside: Outside) -> bool:
        """Raises `Cancelled` in the branches that wait for a branch ended by `Cancelled`.

            pool = [asyncio.create_task(work(run, queue)) for _ in range(2)]  # end with `Cancelled`
            await queue.join()  # no call is left that could raise it here

        Test: `test_a_function_that_waits_for_its_pool_does_not_hang`.
        """
        is_any_woken = False
        for task in filter(self._strays.is_stray, branches if self._is_main_task_stray else ()):
            is_at_own_future = task not in outside.tasks and bare_futures(task)
            if (blocked_at(task) or is_at_own_future) and (awaited := awaited_by(task)) is not None:
                self._strays.mark_reached(task)
                self._raise_at(task, awaited)
                is_any_woken = True
        return is_any_woken or self._wake_cleanups()

    def _wake_cleanups(self) -> bool:
        """Raises `Cancelled` in cleanups that wait for a cancelled branch. Returns whether any did.

            except Cancelled:
                queue.put_nowait("release")  # for a task that gets `Cancelled` at its step
                await queue.join()

        Test: `test_a_cleanup_does_not_wait_for_a_task_that_is_cancelled_too`.
        """
        cleanups = self._waiting_cleanups()
        for task in cleanups:
            log.warning(
                "%s: its cleanup is cut short in %s, where it waits for a branch that was "
                "cancelled too: make the call in the cleanup itself, or shield that branch",
                self._workflow,
                line_of(task),
            )
            if (awaited := awaited_by(task)) is not None:
                self._raise_at(task, awaited)
        return bool(cleanups)

    def pass_over(self, chosen: Call, branches: Collection[Task]) -> bool:
        """Raises `Cancelled` where the chosen call's shield is awaited. Returns whether it could.

            try:
                await asyncio.shield(booking)  # a task, whose next step is chosen
            except Cancelled:
                await booking

        If no branch waits for the shield, the branches waiting at a queue, an event or a future get
        `Cancelled`.
        Test: `test_a_function_at_an_event_beside_a_shield_gets_it`.
        """
        waiting = self._strays.waiting_for(self._strays.shielded_tasks(chosen.task))
        for task in () if waiting else filter(self._strays.is_stray, branches):
            if (blocked_at(task) or bare_futures(task)) and (awaited := awaited_by(task)):
                waiting[task] = awaited
        if waiting and self._calls.order is not None:
            self._calls.order.position_passed_over(chosen.key)
        for task, awaited in waiting.items():
            self._strays.mark_reached(task)
            if not awaited.done():  # several branches may await one shield
                self._raise_at(task, awaited)
        return bool(waiting)

    def _raise_at(self, task: Task, awaited: asyncio.Future[object]) -> None:
        """Raises `Cancelled` in a task, by setting it as the exception of the future it awaits."""
        key = self._stage.chosen_call or keys.CANCEL
        self._landings.report(key, self._cleanups.around_task(task))
        awaited.set_exception(self._stage.error_at(key))

    def other_branches(self) -> list[Task]:
        """Returns the branches that may still clean up when the main task raises `Cancelled`."""
        return [task for task in self._strays.living() if task is not self._calls.main_task]
