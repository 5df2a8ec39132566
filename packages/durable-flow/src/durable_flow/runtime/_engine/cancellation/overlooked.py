"""Special case: the workflow overlooks `Cancelled` in the result of `asyncio.wait`.

    done, _ = await asyncio.wait([paid, expired], return_when=FIRST_COMPLETED)
    if paid in done:  # it has raised `Cancelled`
        await run.step("ship", ship)

The workflow would take the cancelled call for the winner of the race. So the workflow's next call
raises `Cancelled`. Test: `test_a_cancelled_call_does_not_win_its_race`.

Clauses: [RUN-CANCEL-RACE]
"""

import asyncio
from collections.abc import Callable, Collection
from dataclasses import dataclass

from durable_core.engines.failures import leaves
from durable_core.errors import Cancelled
from durable_flow.runtime._engine.cancellation.readers import Readers
from durable_flow.runtime._introspection.tasks import Task, awaited_by, awaited_futures, is_in_wait


@dataclass(frozen=True, slots=True)
class _Race:
    decided: asyncio.Future[object]
    tasks: list[object]


class Overlooked:
    """Watches the calls of `asyncio.wait` that were in flight when `Cancelled` was raised."""

    def __init__(self, readers: Readers) -> None:
        self._readers = readers
        self._races: list[_Race] = []

    def watch(self, branches: Collection[Task], own: Collection[Task]) -> None:
        """Remembers each `asyncio.wait` that a branch is in. `own` has the workflow's tasks."""
        for task in branches:
            if is_in_wait(task) and (decided := awaited_by(task)) is not None:
                self._races.append(_Race(decided, awaited_futures(task)))
        racing = {task for race in self._races for task in race.tasks}
        # Watch only the workflow's own tasks. A race may also have futures of the application.
        for task in filter(racing.__contains__, own):
            self._readers.watch(task)

    @property
    def holders(self) -> list[object]:
        """The lists in which this object keeps the races' futures.

        References from these lists do not count as a sign that a future is shared outside the
        workflow.
        """
        return [race.tasks for race in self._races]

    def take(self, must_wait: Callable[[Cancelled], bool]) -> Cancelled | None:
        """Returns a `Cancelled` that has ended an `asyncio.wait`, if the workflow has not read it.

        It is returned only once, and not while `must_wait` returns true for it.
        """
        for race in self._races:
            if race.decided.done() and (overlooked := self._overlooked_in(race)) is not None:
                if must_wait(overlooked):
                    continue
                self.forget()
                return overlooked
        return None

    def forget(self) -> None:
        """Drops the references to the tasks, whose frames would keep the pass alive."""
        self._races.clear()

    def _overlooked_in(self, race: _Race) -> Cancelled | None:
        """Returns the `Cancelled` of a task in a race, unless the workflow has seen any.

            with suppress(Cancelled):
                done, _ = await asyncio.wait([paid, waived], return_when=FIRST_COMPLETED)
                done.pop().result()  # the other task ends with `Cancelled` too

        This workflow knows of the cancellation, and a second `Cancelled` would end the cleanup.
        Test: `test_a_race_whose_loser_is_cancelled_too_does_not_stop_the_cleanup`.
        """
        ended = [task for task in race.tasks if asyncio.isfuture(task) and task.done()]
        unseen = [task for task in ended if not self._readers.is_seen(task)]
        if any(_cancellation_of(task) for task in ended if task not in unseen):
            return None
        return next(filter(None, map(_cancellation_of, unseen)), None)


def _cancellation_of(task: asyncio.Future[object]) -> Cancelled | None:
    error = None if task.cancelled() else task.exception()
    found = () if error is None else leaves(error)
    return next((leaf for leaf in found if isinstance(leaf, Cancelled)), None)
