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
_MEASUREMENTS = 8  # at most, of one cost


def transacts(description: Description) -> bool:
    """The store has effects."""
    return description.transacts


def never_transacts(description: Description) -> bool:
    """The store has no effects."""
    return not description.transacts


def undoes(description: Description) -> bool:
    """The store undoes an effect that failed."""
    return description.transacts and description.undoes


def tears(description: Description) -> bool:
    """The store does not undo an effect that failed."""
    return description.transacts and not description.undoes


def interleaves(description: Description) -> bool:
    """The store holds nothing while an effect is running."""
    return description.transacts and description.undoes and description.interleaves


def joins(description: Description) -> bool:
    """The store writes inside the application's transactions."""
    return description.joins


def lists(description: Description) -> bool:
    """The store has a catalog."""
    return description.lists


def co_commits(description: Description) -> bool:
    """Both halves are one datastore."""
    return description.co_commits


def splits(description: Description) -> bool:
    """The halves are two datastores."""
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

    Named in `shows`, the hook would make the case "not covered". That fails a harness which
    explains the missing hook by gaps for other clauses.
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
    """Returns a pass that another has superseded, and the other."""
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
    """Counts the calls that were first."""
    return sum(answer.first for answer in answers)


def allowed_after(touched: int) -> int:
    """Returns what calls may touch in a larger store, given what they touch in a small one."""
    return touched * 2 + 20


async def touched_by_ten(
    bench: Bench, call: Callable[[], Awaitable[object]], earlier: list[int]
) -> int:
    """Returns what ten calls touch. If that is too much after `earlier`, it measures again.

    A server may plan a statement anew at any time, on a new connection or with new statistics.
    That costs once, whereas a cost that grows with the store comes every time.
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
