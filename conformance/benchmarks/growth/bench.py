"""A store whose calls are counted, for the shapes of the growth benchmark."""

import asyncio
import inspect
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Generator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from datetime import timedelta
from itertools import islice
from types import FrameType
from typing import cast

from durable_core import Finished, Store
from durable_core.contract import Catalog, Pass, Turn
from durable_flow.runtime import Run, Worker, result, start

type Body = Callable[[Run], Awaitable[object]]
type Method = Callable[..., Awaitable[object]]

_CONCURRENT_CALLS = 20


async def call_for_each(call: Callable[[int], Awaitable[object]], count: int) -> None:
    """Calls a function with each number below `count`, some at a time."""
    for first in range(0, count, _CONCURRENT_CALLS):
        await asyncio.gather(*map(call, range(first, min(first + _CONCURRENT_CALLS, count))))


def _workflow_of(turn_or_pass: object) -> str:
    return cast("Pass", getattr(turn_or_pass, "holder", turn_or_pass)).workflow


class Bench:
    """One run of a shape. `tag` makes its ids unique, and `note` is printed with its cost."""

    def __init__(self, store: Store, url: str, tag: str) -> None:
        self.store = store
        self.url = url
        self.tag = tag
        self.note = ""
        self.cost: defaultdict[str, float] = defaultdict(float)
        self.measured: defaultdict[str, float] = defaultdict(float)  # inside `measuring`
        self._answered = Counter[str]()  # calls of the store that have returned, by method
        self._has_answer = asyncio.Event()
        # running totals for each workflow, so that each record is measured only once
        self._sizes: defaultdict[str, list[int]] = defaultdict(lambda: [0])
        for part in store, store.checkpointer, store.scheduler:
            for name, _ in inspect.getmembers(type(part), inspect.iscoroutinefunction):
                if not name.startswith("_"):
                    setattr(part, name, self._counted(name, getattr(part, name)))

    def _counted(self, name: str, method: Method) -> Method:
        async def counted(*args: object, **options: object) -> object:
            self.cost["store"] += 1
            answer = await method(*args, **options)
            self._answered[name] += 1
            if name == "begin":
                for turn in cast("Sequence[Turn]", answer):
                    self.cost["passes"] += 1
                    self._count_records(turn.holder.workflow, turn.records or {}, 0)
            elif name == "load":
                skip = cast("int", options.get("skip", 0))
                self._count_records(str(args[0]), cast("Mapping[str, object]", answer), skip)
            elif name == "excerpt":
                self.cost["records"] += len(cast("Mapping[str, object]", answer))
                self.cost["kB"] += len(str(answer)) / 1000
            elif name == "restart":
                self._sizes.pop(_workflow_of(args[0]), None)
            elif name in ("finish", "pause"):
                self._answered[f"{name} {_workflow_of(args[0])}"] += 1
                self._has_answer.set()
            return answer

        return counted

    def _count_records(self, workflow: str, records: Mapping[str, object], skip: int) -> None:
        sizes = self._sizes[workflow]
        sizes.extend([sizes[-1]] * (skip + 1 - len(sizes)))
        for key in islice(records, len(sizes) - 1 - skip, None):
            sizes.append(sizes[-1] + len(key) + len(str(records[key])))
        self.cost["records"] += len(records)
        self.cost["kB"] += (sizes[skip + len(records)] - sizes[skip]) / 1000

    @contextmanager
    def measuring(self) -> Generator[None]:
        """Adds the cost of a block to `measured`, with the Python frames that it enters."""

        def count_frame(_frame: FrameType, event: str, _argument: object) -> None:
            self.measured["frames"] += event == "call"

        before, cpu = self.cost.copy(), time.process_time()
        sys.setprofile(count_frame)
        try:
            yield
        finally:
            sys.setprofile(None)
        self.measured["cpu"] += time.process_time() - cpu
        for column, cost in self.cost.items():
            self.measured[column] += cost - before[column]

    def count_calls(self, calls: int = 1) -> None:
        """Counts calls of the run that a workflow makes."""
        self.cost["calls"] += calls

    def id(self, body: Body, number: int = 0) -> str:
        """Returns the id of a workflow."""
        return f"{body.__name__}/{self.tag}/{number}"

    def working(self, *bodies: Body) -> AbstractAsyncContextManager[None]:
        """Runs a worker with the default settings while the block runs."""
        return Worker(self.store).running({body.__name__: body for body in bodies})

    async def start(self, body: Body, count: int = 1) -> None:
        """Starts workflows whose inputs are their numbers."""
        await call_for_each(lambda number: start(self.store, self.id(body, number), number), count)

    async def has_work(self) -> bool:
        """Returns whether a workflow is due or running."""
        catalog = cast("Catalog", self.store)  # as each of our stores is
        due = await catalog.workflows(state="due", limit=1)
        return bool(due or await catalog.workflows(state="running", limit=1))

    async def until(self, method: str, count: int) -> None:
        """Waits until the store has taken so many of `finish` or `pause`, without asking it."""
        while self._answered[method] < count:
            self._has_answer.clear()
            await self._has_answer.wait()

    async def until_paused(self, body: Body, wake: Callable[[], Awaitable[None]]) -> None:
        """Wakes a workflow, and waits until it pauses again."""
        pause = f"pause {self.id(body)}"
        before = self._answered[pause]
        await wake()
        await self.until(pause, before + 1)

    async def expect(self, body: Body, value: object, number: int = 0) -> None:
        """Waits for the end of a workflow, and checks its result."""
        ended = await result(self.store, self.id(body, number), wait=timedelta(hours=1))
        if ended != Finished(value):
            raise AssertionError(f"expected {value!r}, got {ended!r}"[:300])

    async def run_alone(self, body: Body, value: object, *children: Body) -> None:
        """Runs one workflow to its end, and checks its result."""
        async with self.working(body, *children):
            await self.start(body)
            await self.expect(body, value)
