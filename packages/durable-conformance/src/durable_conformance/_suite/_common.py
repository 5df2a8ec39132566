"""The conditions, checks and measurements that several modules of the suite share."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import timedelta

from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import Broken, NotApplicable, answers, holds, same
from durable_conformance._support.progress import note_milestone
from durable_conformance.harness import Hook
from durable_core.contract import Description, Pass, Recorded, Turn
from durable_core.errors import NotEncodable

SECOND = timedelta(seconds=1)
ALMOST_A_DAY = timedelta(hours=23, minutes=59)
_CONCURRENCY = 10
_MEASUREMENTS = 8  # how often `touched_by_ten` measures at most


def transacts(description: Description) -> bool:
    """Returns whether the store has transactional steps (`transact`)."""
    return description.transacts


def never_transacts(description: Description) -> bool:
    """Returns whether the store lacks transactional steps (`transact`)."""
    return not description.transacts


def undoes(description: Description) -> bool:
    """Returns whether the store rolls back a transactional step that fails."""
    return description.transacts and description.undoes


def tears(description: Description) -> bool:
    """Returns whether a transactional step that fails keeps its partial writes."""
    return description.transacts and not description.undoes


def interleaves(description: Description) -> bool:
    """Returns whether other calls can proceed while a transactional step is running."""
    return description.transacts and description.undoes and description.interleaves


def joins(description: Description) -> bool:
    """The store writes inside the application's transactions."""
    return description.joins


def lists(description: Description) -> bool:
    """The store has a catalog."""
    return description.lists


def co_commits(description: Description) -> bool:
    """Returns whether the checkpointer and the scheduler share one datastore."""
    return description.co_commits


def splits(description: Description) -> bool:
    """Returns whether the checkpointer and the scheduler use separate datastores."""
    return not description.co_commits


def survives_kill(description: Description) -> bool:
    """An acknowledged write outlives the process that holds the data."""
    return description.survives_kill == "yes"


@asynccontextmanager
async def unchanged(bench: Bench, workflow: str, what: str) -> AsyncGenerator[None]:
    """Checks that neither records nor their order nor their times change in a block."""
    before = await bench.checkpointer.history(workflow)
    yield
    after = await bench.checkpointer.history(workflow)
    same(list(after), list(before), f"the keys after {what}")
    holds(after == before, f"the records and their times after {what}: {before}", after)


async def together[T](*calls: Coroutine[object, object, T]) -> Sequence[T]:
    """Awaits all calls concurrently, and returns their results."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(call) for call in calls]
    return [task.result() for task in tasks]


async def for_each[T, R](items: Iterable[T], call: Callable[[T], Awaitable[R]]) -> list[R]:
    """Calls a function for each item, a few concurrently, and returns the results in order."""
    results: dict[int, R] = {}
    numbered = enumerate(items)

    async def work() -> None:
        for number, item in numbered:
            results[number] = await call(item)
            note_milestone()

    await together(*(work() for _ in range(_CONCURRENCY)))
    return [results[number] for number in sorted(results)]


def require(bench: Bench, hook: Hook) -> None:
    """Ends a case as not applicable unless the harness offers a hook.

    If the hook were named in `shows`, the case would be "not covered" instead. That would fail a
    harness whose gaps file explains the missing hook only under other clauses.
    """
    if hook not in bench.harness.offers:
        raise NotApplicable(bench.harness.lacks.get(hook, f"the harness does not offer {hook}"))


async def lapse(bench: Bench) -> None:
    """Lets a lease run out."""
    await bench.elapse(bench.scheduler.lease)


async def started(bench: Bench, hint: str = "w") -> str:
    """Starts a workflow, and returns its id."""
    workflow = bench.workflow(hint)
    await bench.durable.arrive(workflow, "input", 1)
    return workflow


async def begun(bench: Bench) -> Turn:
    """Starts a workflow and begins a turn of it."""
    return await bench.turn(await started(bench))


async def taken_over(bench: Bench) -> tuple[Turn, Turn]:
    """Returns a turn that expired and was taken over, and the one that took over."""
    old = await begun(bench)
    await lapse(bench)
    return old, await bench.turn(old.holder.workflow)


async def superseded(bench: Bench, workflow: str | None = None) -> tuple[Pass, Pass]:
    """Returns two successive passes of one workflow: the superseded one, and the current one."""
    old = await bench.claim(workflow or bench.workflow())
    await bench.checkpointer.release(old)
    return old, await bench.claim(old.workflow)


def unencodable(bench: Bench) -> object:
    """Returns a value that the codec refuses."""

    class Strange:
        pass

    for value in (object(), Strange(), lambda: None, {1, 2}, float("nan")):
        try:
            bench.checkpointer.roundtrip(value)
        except NotEncodable:
            return value
    raise Broken(
        "the codec refuses an object(), a function, a set or a NaN", "it carries all of them"
    )


async def held(bench: Bench, workflow: str, promised: str) -> None:
    """Checks that nobody can claim a workflow."""
    rival = await answers(
        bench.checkpointer.claim(workflow, LONG, LONG), f"claim of {workflow!r}, which is held"
    )
    holds(rival is None, f"{promised}: another claim is refused", rival)


async def free(bench: Bench, workflow: str, promised: str) -> Pass:
    """Checks that a workflow can be claimed, and claims it."""
    holder = await answers(
        bench.checkpointer.claim(workflow, LONG, LONG), f"claim of {workflow!r}, which is free"
    )
    if holder is None:
        raise Broken(f"{promised}: a claim is granted", "None")
    return holder


async def kept_alive(
    bench: Bench,
    budget: timedelta,
    sign: Callable[[Pass, int, timedelta], Awaitable[object]],
    what: str,
) -> None:
    """Checks that a heartbeat every half lease keeps a claim for three lease durations."""
    for window in bench.windows():
        holder = await bench.claim(bench.workflow(), budget, window)
        for number in range(6):
            await bench.elapse(window / 2)
            watch = bench.stopwatch()
            await sign(holder, number, window)
            rival = await bench.checkpointer.claim(holder.workflow, budget, window)
            if watch() >= window * 0.9:
                break
            holds(rival is None, f"{what} every half lease keeps the claim", rival)
        else:
            return


async def lapses_on_time(bench: Bench, holder: Pass, window: timedelta, what: str) -> None:
    """Checks that a claim without a heartbeat expires after this lease duration."""
    await bench.elapse(window)
    await free(bench, holder.workflow, what)


def above(holder: Pass, by: int = 1) -> Pass:
    """Returns a pass with a token that was never issued."""
    return replace(holder, token=holder.token + by)


def firsts(answers: Sequence[Recorded]) -> int:
    """Counts the writes whose reply says `first`: that their value is the stored one."""
    return sum(answer.first for answer in answers)


def allowed_after(touched: int) -> int:
    """Returns how much data calls may touch in a large store, given that in a small one."""
    return touched * 2 + 20


async def touched_by_ten(
    bench: Bench, call: Callable[[], Awaitable[object]], earlier: list[int]
) -> int:
    """Returns how much data ten calls touch. It retries if that is far above `earlier[0]`.

    A server may plan a statement anew at any time, on a new connection or with new statistics. That
    costs once, whereas a cost that grows with the store comes every time.
    """
    touched = 0
    for _ in range(_MEASUREMENTS):
        async with bench.harness.meter(bench.at, bench.durable) as meter:
            for _ in range(10):
                await call()
            touched = meter.touched
        if not earlier or touched <= allowed_after(earlier[0]):
            break
    return touched
