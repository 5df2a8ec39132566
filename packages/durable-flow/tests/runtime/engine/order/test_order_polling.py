"""A loop that polls a call ends, though the order has that call behind an event that is gone."""

import asyncio
from datetime import timedelta

import pytest

from durable_core import Completed
from probe import Effect, Held

HOUR = timedelta(hours=1)
TICK = 0.002
MOST_POLLS = 50  # after the call has a result


async def by_wait(task):
    await asyncio.wait([task], timeout=TICK)


async def by_sleep(task):
    await asyncio.sleep(TICK)


async def by_steps_alone(task):
    await asyncio.sleep(0)


async def watch(run, effect, pause, report):
    task = asyncio.create_task(run.step("export", effect, returns=str))
    return await poll(run, task, pause, report)


async def poll(run, task, pause, report):
    for number in range(MOST_POLLS):
        await pause(task)
        if task.done():
            return task.result()
        await run.step(f"progress {number}", report, returns=int)
    return "it polls forever"


@pytest.mark.parametrize("pause", [by_wait, by_sleep, by_steps_alone])
@pytest.mark.parametrize("between", ["a step", "a timer"])
async def test_a_retry_does_not_wait_for_what_followed_the_failure_later(probe, pause, between):
    """RUN-ORDER-FAILED: something else comes between the failure and the cancellation."""
    pay, other, export = Effect(ConnectionError(), 1), Held(1), Held("exported")

    async def paying(run):
        try:
            await run.step("pay", pay, returns=int)
        finally:
            other.go.set()

    async def body(run):
        approval = asyncio.create_task(run.awaiting("approval", bool))
        exporting = asyncio.create_task(run.step("export", export, returns=str))
        beside = [run.step("other", other, returns=int)] if between == "a step" else []
        failure, *_ = await asyncio.gather(paying(run), *beside, return_exceptions=True)
        if failure is not None:
            if between == "a timer":
                await asyncio.sleep(TICK)
            approval.cancel()
            await asyncio.wait([approval])
            export.go.set()
            await exporting
            raise failure
        exported = await poll(run, exporting, pause, Effect(1))
        approval.cancel()
        return exported

    with pytest.raises(ConnectionError):
        await probe.advance(body)
    assert await probe.advance(body) == Completed("exported")
    assert export.runs == 1


async def test_a_removed_step_does_not_hold_up_a_wait_that_had_timed_out_before(probe):
    """RUN-ORDER-TIMER, RUN-ORDER-CHANGED: only the first timeout is named after the call."""
    export, reported = Held("exported"), asyncio.Event()

    async def report() -> int:
        reported.set()
        return 1

    async def pause(task):
        is_short = is_new or not reported.is_set()
        await asyncio.wait([task], timeout=TICK if is_short else HOUR.total_seconds())

    async def removed(run):
        async def after_a_report() -> None:
            await reported.wait()

        if not is_new:
            await run.step("removed", after_a_report)
            export.go.set()

    async def body(run):
        exported, _ = await asyncio.gather(watch(run, export, pause, report), removed(run))
        await run.sleep("end", HOUR)
        return exported

    is_new = False
    await probe.advance(body)
    probe.clock.advance(HOUR)
    is_new = True
    assert await probe.advance(body) == Completed("exported")
