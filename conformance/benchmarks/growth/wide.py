"""The shapes of the growth benchmark in which one workflow makes N calls concurrently.

Each kind of call is combined with each way to wait for all of them. `wide_` measures the whole
workflow, `cancel_` its cancellation, and `beside_` a few wakeups while the other calls wait.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial

from conformance.benchmarks.growth.bench import Bench, Body, call_for_each
from conformance.benchmarks.growth.shapes import SHAPES, Shape, same
from durable_flow import CurrentRequest, Saga, entity
from durable_flow.runtime import Run, Worker, cancel, signal

type Call = Callable[[int], Coroutine[object, object, int]]
type Way = Callable[[Run, Call, int], Awaitable[object]]

_WIDTH = 200
_SLOTS = 20  # of the semaphore
_KEYS = 10  # of the entity
_WARMING = 2  # wakeups before the measurement
_WAKEUPS = 10  # that are measured
_POLL = 0.2  # seconds


# The ways to wait


async def plain(_run: Run, call: Call, n: int) -> None:
    await asyncio.gather(*map(call, range(n)))


async def completed(_run: Run, call: Call, n: int) -> None:
    tasks = [asyncio.create_task(call(number)) for number in range(n)]
    for ended in asyncio.as_completed(tasks):
        await ended


async def branches(run: Run, call: Call, n: int) -> None:
    async def in_task(number: int) -> int:
        return await asyncio.create_task(call(number))

    await plain(run, in_task, n)


async def saga(run: Run, call: Call, n: int) -> None:
    async with Saga(run) as block:
        block.undo("release", same, 0)
        await plain(run, call, n)


async def cleanup(run: Run, call: Call, n: int) -> None:
    try:
        await plain(run, call, n)
    finally:
        await run.step("release", same, 0)


async def semaphore(run: Run, call: Call, n: int) -> None:
    slots = asyncio.Semaphore(_SLOTS)

    async def in_slot(number: int) -> int:
        async with slots:
            return await call(number)

    await plain(run, in_slot, n)


async def shielded(_run: Run, call: Call, n: int) -> None:
    await asyncio.gather(*(asyncio.shield(call(number)) for number in range(n)))


WAYS: list[Way] = [plain, completed, branches, saga, cleanup, semaphore, shielded]


# The kinds of calls


@entity(steps=False)
def stock(_request: CurrentRequest, amount: int, _taken: list[int]) -> int:
    return amount


async def child(run: Run) -> object:
    is_waiting = await run.input(bool)
    return await run.awaiting("go", int) if is_waiting else 0


class Family:
    """One workflow that makes N calls of a kind, and waits for them in some way."""

    def __init__(self, bench: Bench, n: int, kind: str, way: Way) -> None:
        self._bench = bench
        self._n = n
        self._kind = kind
        self._waits = False  # whether a child waits for a signal

        async def parent(run: Run) -> object:
            await way(run, partial(self._call, run), n)
            return n

        self._parent: Body = parent
        self._worker = Worker(bench.store).running([parent, child, stock])

    async def _call(self, run: Run, number: int) -> int:
        self._bench.count_calls()
        name = f"call {number}"
        match self._kind:
            case "children":
                await run.child(name, self._bench.id(child, number), self._waits, returns=int)
            case "asks":
                await run.ask(name, stock, f"{self._bench.tag} {number % _KEYS}", 1)
            case "signals":
                await run.awaiting(name, int)
            case _:
                await run.step(name, same, number)
        return number

    async def _release(self, number: int) -> None:
        """Lets a call end. Those that do not wait end by themselves."""
        bench = self._bench
        if self._kind == "children" and self._waits:
            await signal(bench.store, bench.id(child, number), "go", number)
        elif self._kind == "signals":
            await signal(bench.store, bench.id(self._parent), f"call {number}", number)

    async def run_whole(self) -> None:
        """Ends all calls as fast as it can."""
        async with self._worker:
            await self._bench.start(self._parent)
            await call_for_each(self._release, self._n)
            await self._bench.expect(self._parent, self._n)

    async def run_cancelled(self) -> None:
        """Cancels the workflow while all calls wait."""
        async with self._worker:
            await self._start_waiting()
            await cancel(self._bench.store, self._bench.id(self._parent))
            await self._until_idle()

    async def run_wakeups(self) -> None:
        """Measures the ends of a few calls, each once the workflow waits again."""
        async with self._worker:
            await self._start_waiting()
            await self._wake(range(_WARMING))
            with self._bench.measuring():
                await self._wake(range(_WARMING, _WARMING + _WAKEUPS))

    async def _start_waiting(self) -> None:
        self._waits = True
        await self._bench.start(self._parent)
        await self._until_idle()

    async def _wake(self, numbers: range) -> None:
        for number in numbers[: max(self._n - numbers.start - 1, 0)]:  # one call keeps waiting
            await self._bench.until_paused(self._parent, partial(self._release, number))

    async def _until_idle(self) -> None:
        """Waits until no workflow is due or running, at two looks with no turn in between."""
        passes = None
        while passes != self._bench.cost["passes"]:
            passes = None if await self._bench.has_work() else self._bench.cost["passes"]
            await asyncio.sleep(_POLL)


def _register(
    name: str, run: Callable[[Family], Awaitable[None]], kind: str, way: Way, *, is_beside: bool
) -> None:
    async def program(bench: Bench, n: int) -> None:
        await run(Family(bench, n, kind, way))

    program.__doc__ = run.__doc__
    SHAPES[f"{name}_{kind}_{way.__name__}"] = Shape(program, _WIDTH, is_beside)


for _way in WAYS:
    for _kind in "children", "asks", "signals", "steps":
        _register("wide", Family.run_whole, _kind, _way, is_beside=False)
    for _kind in "children", "signals":
        _register("cancel", Family.run_cancelled, _kind, _way, is_beside=False)
        _register("beside", Family.run_wakeups, _kind, _way, is_beside=True)
