"""The steps of one `run.each`: the items, and when the step of each item begins.

[RUN-EACH-LAZY] Steps begin in the order of the items, and only a few hundred steps have a task at a
    time, or twice `at_once`. Steps waiting for a retry do not count.
"""

import asyncio
import sys
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence, Sized
from contextvars import Context, copy_context
from itertools import islice

from durable_core import keys
from durable_core.backend import sizes
from durable_core.engines.stores import thresholds
from durable_core.errors import Misconfigured
from durable_flow.runtime._engine.records.records import Records

_WINDOW = 256


def items_of[T](records: Records, key: str, items: Iterable[T]) -> list[T]:
    """Returns the items of an `each` or a `children` as a list. [RUN-SIZE]

        await run.each("page", fetch, pages)  # has begun, and a deploy lowers `SizeLimits(items=)`

    The limit applies only to a call without records, or the deploy would fail this workflow.
    Test: `test_an_each_that_has_begun_goes_on_under_a_lower_limit`.

    Raises: `Misconfigured` for a set, `TooLarge`.
    """
    if isinstance(items, (set, frozenset)):
        raise Misconfigured(
            f"run.each({key!r}, ...) was given a set, whose order differs between processes: "
            "after a restart, results would be matched to the wrong items. Write sorted(items)"
        )
    limit = records.limits.items
    rest = iter(items)
    # Take one more than the limit, and no further: an iterator may never end.
    listed = list(islice(rest, min(limit + 1, sys.maxsize)))
    if len(listed) <= limit:
        return listed
    # The name prefixes of the call's steps or children, and of its groups of children.
    prefixes = (key, f"{key}, group")
    if any(keys.call_of(record).rpartition(" ")[0] in prefixes for record in records):
        return [*listed, *rest]  # the call has records, so it began under a higher limit
    count = f"{len(items):,}" if isinstance(items, Sized) else f"at least {len(listed):,}"
    workflow = records.workflow
    raise sizes.refusal(
        workflow, key, f"it has {count} items", limit, "items", thresholds.ITEMS_REMEDY
    )


class Window[T]:
    """Runs a step for each item, and begins the next one whenever there is room.

        await run.each("page", fetch, range(10_000), retry=Retry())

    A task for each item would cost memory. But if the first few hundred steps all wait for a retry,
    the others have to begin. Tests: `test_only_some_items_have_a_task`,
    `test_items_that_wait_for_a_retry_hold_up_no_others`.
    """

    def __init__(
        self,
        step: Callable[[str, T], Awaitable[object]],
        names: Sequence[str],
        items: Sequence[T],
        at_once: int,
    ) -> None:
        self._step = step
        self._names = names
        self._items = items
        self._size = max(_WINDOW, int(min(2 * at_once, len(names))))  # `at_once` may be a float
        self._upcoming: Iterator[int] = iter(range(len(names)))
        self._begun: set[str] = set()
        self._ended: list[object] = []
        self._group: asyncio.TaskGroup | None = None
        self._context = Context()

    async def run(self) -> list[object]:
        """Returns each step's result or exception.

        Once a step is interrupted, as by a suspension, the steps that have not begun are left out.
        """
        if len(self._names) <= self._size:
            steps = map(self._step, self._names, self._items, strict=True)
            return await asyncio.gather(*steps, return_exceptions=True)  # noqa: TID251 - one that fails ends no other
        self._ended = [None] * len(self._names)
        # Save the branch's context for new tasks, because `make_room` may be called inside a step.
        self._context = copy_context()
        try:
            async with asyncio.TaskGroup() as self._group:
                self._fill()
            return self._ended
        finally:
            self._group = None
            self._context = Context()
            self._ended = []  # avoids a reference cycle through the tracebacks of errors

    def make_room(self, name: str) -> None:
        """Lets another step begin instead of a step that has ended, or waits for a retry."""
        self._begun.discard(name)
        task = asyncio.current_task()
        if task is not None and not task.cancelling():
            self._fill()

    def _fill(self) -> None:
        if self._group is None:
            return
        for index in islice(self._upcoming, self._size - len(self._begun)):
            self._begun.add(self._names[index])
            self._group.create_task(self._run_step(index), context=self._context.copy())

    async def _run_step(self, index: int) -> None:
        """Runs the step of one item, and then makes room for the next item.

            await run.each("page", fetch, range(1000))  # is replayed under `eager_task_factory`

        A recorded step ends without waiting. Each eager task would begin the next one inside
        itself, up to a `RecursionError`. So under a task factory each task yields first.
        Test: `test_eager_tasks_replay_a_long_each_without_recursion`.
        """
        name = self._names[index]
        try:
            if asyncio.get_running_loop().get_task_factory() is not None:
                await sleep(0)
            self._ended[index] = await self._step(name, self._items[index])
        except Exception as error:
            self._ended[index] = error
        except KeyboardInterrupt, SystemExit, GeneratorExit:
            raise
        except BaseException as interruption:
            self._ended[index] = interruption
            self._upcoming = iter(())
        self.make_room(name)
