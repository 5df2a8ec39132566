"""Finds an `except Cancelled` around a race that the workflow has left before `Cancelled` came.

    try:
        done, _ = await asyncio.wait([paid, expired], return_when=FIRST_COMPLETED)
        return paid in done  # nothing has called `result`, so `Cancelled` comes after the return
    except Cancelled:
        await run.step("refund", refund)

The engine cannot make `asyncio.wait` itself raise `Cancelled`, because the workflow may read the
winner's result in a later `try`.
Tests: `test_cancel_skipped_cleanup.py`.

[RUN-CANCEL-RACE-SKIPPED] If `Cancelled` ends a task in `asyncio.wait`, and an `except Cancelled`
    around that wait awaits something and is never entered, the workflow stays failed. The reason
    has the handler's line, and the ways on.
"""

import asyncio
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from durable_core.engines.failures import leaves
from durable_core.errors import Cancelled
from durable_flow.runtime._engine.cancellation.unreached import with_causes
from durable_flow.runtime._introspection.cleanup_blocks import waiting_frames
from durable_flow.runtime._introspection.futures import error_in
from durable_flow.runtime._introspection.handlers import Handler, cleanups_around, cleanups_met_by
from durable_flow.runtime._introspection.tasks import (
    Task,
    awaited_by,
    awaited_futures,
    is_in_wait,
    tasks_awaited_by,
)


@dataclass(slots=True)
class _Race:
    """An `asyncio.wait`, and the handlers around it that the workflow has not entered so far."""

    decided: asyncio.Future[object] | None
    tasks: list[object]
    handlers: set[Handler]


class HandlersOfRaces:
    """Watches the handlers around the races that were in flight when `Cancelled` was raised.

    Attributes:
        skipped: The line of a handler that was never entered. `close` sets it.
    """

    def __init__(self) -> None:
        self._races: list[_Race] = []
        self.skipped: str | None = None

    def watch(self, branches: Collection[Task]) -> None:
        """Collects the `except Cancelled` blocks around each `asyncio.wait` that a branch is in.

        That includes the blocks in the tasks that await such a branch.
        """
        racing = list(filter(is_in_wait, branches))
        handlers: dict[Task, set[Handler]] = {task: set() for task in racing}
        for task in branches if racing else ():
            if own := cleanups_around(waiting_frames(task)):
                for awaited in tasks_awaited_by(task).intersection(handlers):
                    handlers[awaited] |= own
        self._races = [
            _Race(awaited_by(task), awaited_futures(task), around)
            for task, around in handlers.items()
            if around
        ]

    @property
    def holders(self) -> list[object]:
        """The objects in which this one keeps the races' futures.

        References from these objects do not count as a sign that a future is shared outside the
        workflow.
        """
        return [holder for race in self._races for holder in (race, race.tasks)]

    def drop_running_handlers(self) -> None:
        """Stops watching the handlers that are running as the workflow makes a call."""
        for race in self._races:
            race.handlers = {handler for handler in race.handlers if not handler.is_running}

    def close(self, tasks: Iterable[object]) -> None:
        """Sets `skipped` from the errors that have ended the tasks, and drops all frames."""
        self.drop_running_handlers()
        lost = list(filter(_is_decided_by_cancellation, self._races))
        self._races = []
        if lost:
            ended = [*tasks, *(task for race in lost for task in race.tasks)]
            skipped = set[Handler]().union(*(race.handlers for race in lost))
            skipped -= _entered_by(filter(None, map(error_in, ended)))
            self.skipped = min((handler.line for handler in skipped), default=None)


def _is_decided_by_cancellation(race: _Race) -> bool:
    is_decided = race.decided is not None and not race.decided.cancelled()
    errors = filter(None, map(error_in, race.tasks))
    return is_decided and any(isinstance(leaf, Cancelled) for one in errors for leaf in leaves(one))


def _entered_by(errors: Iterable[BaseException]) -> set[Handler]:
    """Returns the handlers that these errors, or their causes, have reached."""
    return cleanups_met_by(cause for error in errors for cause in with_causes(error))
