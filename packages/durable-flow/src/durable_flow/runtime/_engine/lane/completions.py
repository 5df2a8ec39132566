"""Gives `asyncio.as_completed` the same order on every pass.

    searches = [asyncio.create_task(run.step(hotel, search, hotel)) for hotel in hotels]
    await run.sleep("think", HOUR)
    best = await next(iter(asyncio.as_completed(searches)))

asyncio puts the awaitables into a set, whose order differs from one pass to the next. In that order
it reports those that have ended already, and starts the coroutines. The lane sorts the former. The
latter may share a counter or a lock, so they are refused.

[RUN-AS-COMPLETED] `asyncio.as_completed` first yields the tasks that had ended before it began, in
    the order of their creation, and then other such futures, in the order of the given list. The
    rest follows in the recorded order.
[RUN-AS-COMPLETED-REFUSED] If the application gives it a coroutine that is not a call of the run,
    the pass fails with `Misconfigured`, which names the line. So it does for futures that have
    ended, are no tasks, and come in a set or a generator. A list of one is never refused, and nor
    is anything in a step or in a registered framework. A replay that has recorded parallel calls
    ahead, or is on its way to `Cancelled`, goes on with a warning.
"""

from bisect import bisect
from collections import deque
from collections.abc import Callable
from typing import cast
from weakref import WeakMethod

from durable_core.engines.steps import Unawaited
from durable_flow.runtime._engine.lane.host import Function
from durable_flow.runtime._engine.lane.timers import Callback
from durable_flow.runtime._introspection.completions import Completion, calling_completion
from durable_flow.runtime._introspection.tasks import Task

_CREATED_AT = "_durable_created_at"


class Completions:
    """The uses of `as_completed` in one pass."""

    def __init__(self) -> None:
        self._when_unordered: Callable[[str], None] | None = None
        # What the futures with these ranks report to. A strong reference would make the queue of
        # that `as_completed` look shared.
        self._reported: WeakMethod[Function] | None = None
        self._ranks: list[tuple[int, int]] = []
        self._positions: dict[int, int] = {}  # in the given list, by id

    def call_when_unordered(self, refuse: Callable[[str], None]) -> None:
        """Has the line of each use reported that cannot have one order."""
        self._when_unordered = refuse

    def close(self) -> None:
        """Drops all that refers to the pass."""
        self._when_unordered = self._reported = None

    def check_start(self, coroutine: object) -> None:
        """Refuses a coroutine that is about to become a task, if `as_completed` does that."""
        is_call = isinstance(coroutine, Unawaited)
        if not is_call and (completion := calling_completion()) is not None:
            self._refuse(completion)

    def stamp_task(self, task: Task, created_at: int) -> None:
        """Marks a task with the moment at which a branch has created it."""
        setattr(task, _CREATED_AT, created_at)

    def add_report(self, callback: Callback, ready: deque[Callback]) -> bool:
        """Schedules the report of a future that had ended before, and returns whether it is one."""
        if (completion := calling_completion()) is None:
            return False
        if self._reported is None or callback.function != self._reported():
            self._reported, self._ranks = WeakMethod(cast("Function", callback.function)), []
            self._positions = {id(one): index for index, one in enumerate(completion.given)}
        rank = self._rank(callback.args[0], completion)
        index = bisect(self._ranks, rank)
        # asyncio adds all its callbacks in one go, so its other reports are the last in `ready`
        ready.insert(len(ready) - len(self._ranks) + index, callback)
        self._ranks.insert(index, rank)
        return True

    def _rank(self, future: object, completion: Completion) -> tuple[int, int]:
        if (created_at := getattr(future, _CREATED_AT, None)) is not None:
            return 0, created_at
        if id(future) not in self._positions:
            self._refuse(completion)
        return 1, self._positions.get(id(future), 0)

    def _refuse(self, completion: Completion) -> None:
        has_one_order = len(completion.given) == 1
        if not has_one_order and completion.line is not None and self._when_unordered is not None:
            self._when_unordered(completion.line)
