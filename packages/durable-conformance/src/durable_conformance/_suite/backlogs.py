"""The retention period in a busy store, where many workflows expire together."""

from asyncio.tasks import sleep
from datetime import timedelta

from durable_conformance._suite._common import require
from durable_conformance._suite._edges import LARGE_CALL, turns_of
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds
from durable_conformance._support.progress import note_milestone
from durable_core.contract import Durable

_BACKLOG = 550  # more than a few batches of a hundred
_LONG_BACKLOG = 3_300  # more than three batches of a thousand
_SECONDS = 3


@shows("DUR-RETENTION", real=True, short=True)
async def deletion_keeps_up_with_a_busy_store(bench: Bench) -> None:
    """Once the first of many expired workflows is deleted, the others follow within a period."""
    require(bench, "retention")
    size = _LONG_BACKLOG if bench.long else _BACKLOG
    is_time_up = bench.allow(_SECONDS)
    elapsed = bench.stopwatch()
    workflows: list[str] = []
    while len(workflows) < size:
        if is_time_up():
            bench.leave_out(f"the retention of {size} workflows")
            return
        workflows.append(bench.workflow())
        await bench.durable.arrive(workflows[-1], "input", 1)

    # A slow store gets as long to delete the workflows as it took to start them. When a failed
    # case is rerun, `bench.window` is longer, and the period grows with it.
    period = max(bench.harness.window, elapsed()) * (bench.window / bench.harness.window)
    turns = await turns_of(bench, workflows, by=await bench.open(lease=LONG))
    async with bench.opened(retention=period, lease=LONG) as store:
        for turn in turns:
            await answers(store.finish(turn, "done"), "finish")
            note_milestone()
        await bench.elapse(period)
        await _wait_for_the_first_deletion(bench, store, workflows[::10], period)
        unseen = await _ask_for_work_until_deleted(bench, store, workflows, period)
    left = [workflow for workflow in unseen if await _exists(bench, workflow)]
    holds(
        not left,
        f"{size} expired workflows are deleted within a retention period of "
        f"{period.total_seconds():.1f} s, while a worker keeps calling begin",
        f"{len(left)} are left",
    )


async def _exists(bench: Bench, workflow: str) -> bool:
    note_milestone()
    return bool(await answers(bench.checkpointer.load(workflow), "load", times=LARGE_CALL))


async def _wait_for_the_first_deletion(
    bench: Bench, store: Durable[object], sample: list[str], period: timedelta
) -> None:
    """Returns when the store has begun to delete. Another case checks how late that may be."""
    for _ in range(40):
        await answers(store.begin(NOW, LONG), "begin", times=LARGE_CALL)
        for workflow in sample:
            if not await _exists(bench, workflow):
                return
        await bench.elapse(min(period, bench.window) / 2)


async def _ask_for_work_until_deleted(
    bench: Bench, store: Durable[object], workflows: list[str], period: timedelta
) -> list[str]:
    """Calls `begin` as often as a busy worker, because each call may delete only a few.

    Returns the workflows that may still exist after a period.
    """
    elapsed = bench.stopwatch()
    left = list(workflows)
    while left and elapsed() < period:
        await answers(store.begin(NOW, LONG), "begin", times=LARGE_CALL)
        while left and not await _exists(bench, left[-1]):
            left.pop()
        await sleep(0)  # lets a background task of the store run, if its calls never suspend
    return left
