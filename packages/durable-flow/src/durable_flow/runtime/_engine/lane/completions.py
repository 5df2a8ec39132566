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
    """Orders the `asyncio.as_completed` calls of one pass, or refuses those it cannot order."""

    def __init__(self) -> None:
        self._when_unordered: Callable[[str], None] | None = None
        # The done callback of the `as_completed` that `_ranks` belongs to. A strong reference would
        # make its queue look as if code outside the pass used it.
        self._reported: WeakMethod[Function] | None = None
        self._ranks: list[tuple[int, int]] = []
        # Each future's index in the list given to `as_completed`, by the future's id.
        self._positions: dict[int, int] = {}

    def call_when_unordered(self, refuse: Callable[[str], None]) -> None:
        """Sets the callback that gets the source line of an `as_completed` with no stable order."""
        self._when_unordered = refuse

    def close(self) -> None:
        """Drops all that refers to the pass."""
        self._when_unordered = self._reported = None

    def check_start(self, coroutine: object) -> None:
        """Refuses a coroutine that `as_completed` is about to start, unless it is a run call."""
        is_call = isinstance(coroutine, Unawaited)
        if not is_call and (completion := calling_completion()) is not None:
            self._refuse(completion)

    def stamp_task(self, task: Task, created_at: int) -> None:
        """Stores on a task when it was created, so that `as_completed` can sort by creation."""
        setattr(task, _CREATED_AT, created_at)

    def add_report(self, callback: Callback, ready: deque[Callback]) -> bool:
        """Queues the callback by which `as_completed` learns of a future that is already done.

        The callbacks go into `ready` in a stable order. Returns False, and queues nothing, if the
        caller is not `as_completed`.
        """
        if (completion := calling_completion()) is None:
            return False
        if self._reported is None or callback.function != self._reported():
            self._reported, self._ranks = WeakMethod(cast("Function", callback.function)), []
            self._positions = {id(one): index for index, one in enumerate(completion.given)}
        rank = self._rank(callback.args[0], completion)
        index = bisect(self._ranks, rank)
        # `as_completed` adds all its callbacks at once, so the earlier ones are the last in
        # `ready`.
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
