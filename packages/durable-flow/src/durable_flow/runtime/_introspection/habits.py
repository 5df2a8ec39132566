"""Finds each `except asyncio.CancelledError` that a workflow's `Cancelled` has passed by.

The engine warns about these, since their cleanup has not run. Tests: `test_habits.py`.
"""

from collections.abc import Collection, Iterator
from itertools import dropwhile
from types import CodeType

from durable_core.engines.failures import entries_of
from durable_flow.runtime._introspection import handlers
from durable_flow.runtime._introspection.owners import is_of_user
from durable_flow.runtime._introspection.tasks import Task, frames_of


class SkippedHandlers:
    """Finds the skipped handlers in the tracebacks of one pass's `Cancelled`. It keeps no frame."""

    def __init__(self) -> None:
        self._cancels_tasks = False
        self._interruptible: set[CodeType] = set()

    def collect_interruptible(self, main_task: Task | None, tasks: Collection[Task]) -> None:
        """Collects the functions that the workflow itself may cancel, while all tasks still wait.

        An `except asyncio.CancelledError` has another purpose there, and gets no warning:

            async with asyncio.timeout(60):
                await asyncio.gather(rent(run, "a"), rent(run, "b"))  # each has such a handler

        The traceback of "b" will not show the timeout.
        Test: `test_twin_a_handler_with_another_purpose_is_quiet`.
        """
        stacks = {task: list(frames_of(task)) for task in tasks}
        frames = {(one.f_code, one.f_lasti): one for stack in stacks.values() for one in stack}
        own = list(filter(is_of_user, frames.values()))
        self._cancels_tasks = any(map(handlers.may_cancel_task, own))
        stops_branches = self._cancels_tasks or any(map(handlers.is_in_timeout, frames.values()))
        knows_itself = any("current_task" in frame.f_code.co_names for frame in own)
        stops_main_task = self._cancels_tasks and knows_itself
        for task, stack in stacks.items():
            is_stopped = stops_main_task if task is main_task else stops_branches
            timed = dropwhile(lambda frame: not handlers.is_in_timeout(frame), stack)
            self._interruptible.update(
                frame.f_code for frame in (stack if is_stopped else list(timed)[1:])
            )

    def passed_by(self, error: BaseException) -> Iterator[handlers.Handler]:
        """Yields the `except asyncio.CancelledError` cleanups that an error has skipped so far."""
        for entry in entries_of(error.__traceback__):
            frame, offset = entry.tb_frame, entry.tb_lasti
            if not is_of_user(frame) or frame.f_code in self._interruptible:
                continue
            if self._cancels_tasks and handlers.awaits_variable(frame.f_code, offset):
                continue
            if (handler := handlers.skipped_cleanup(frame, offset, type(error))) is not None:
                yield handler
