"""Finds the cancellation of a workflow that its body has overlooked in the result of
`asyncio.wait`.

Clauses: [RUN-CANCEL-RACE]

`asyncio.wait` reports a task that raised `Cancelled` as done. A body that only asks which task that
is would take the cancelled call for the winner of its race.
"""

import asyncio
from collections.abc import Collection
from dataclasses import dataclass

from durable_core._engine.introspection import (
    Task,
    awaited_by,
    awaited_futures,
    has_unretrieved_error,
    is_in_wait,
)
from durable_core._failure_report import leaves
from durable_core.errors import Cancelled


@dataclass(frozen=True, slots=True)
class _Race:
    decided: asyncio.Future[object]
    tasks: list[object]


class Overlooked:
    """Watches the calls of `asyncio.wait` that were in flight when `Cancelled` was raised."""

    def __init__(self) -> None:
        self._races: list[_Race] = []

    def watch(self, branches: Collection[Task]) -> None:
        """Notes the races that the branches wait for."""
        for task in branches:
            if is_in_wait(task) and (decided := awaited_by(task)) is not None:
                self._races.append(_Race(decided, awaited_futures(task)))

    def take(self) -> Cancelled | None:
        """Returns the cancellation if a race has ended with it and nobody has looked at it.

        It is returned only once.
        """
        tasks = [task for race in self._races if race.decided.done() for task in race.tasks]
        for task in tasks:
            if not asyncio.isfuture(task) or not has_unretrieved_error(task):
                continue
            error = task.exception()
            for leaf in () if error is None else leaves(error):
                if isinstance(leaf, Cancelled):
                    self.forget()
                    return leaf
        return None

    def forget(self) -> None:
        """Lets go of the tasks, whose frames refer to the pass."""
        self._races.clear()
