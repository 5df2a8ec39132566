"""A call without a position stays behind what was inserted into the order while it was open."""

import asyncio
from datetime import timedelta
from functools import partial

import pytest

from durable_core import Completed, Retry
from probe import Effect, Held

HOUR = timedelta(hours=1)
HOURLY = Retry(HOUR, HOUR, attempts=3)


async def after_a_timer(run):
    await asyncio.sleep(0.001)
    return await run.step("timed", Effect("timed"), returns=str)


async def two_steps(run, removed=()):
    names = [name for name in "ab" if name not in removed]
    await asyncio.gather(*(run.step(name, Effect(1), returns=int) for name in names))


@pytest.mark.parametrize("rival", ["retries", "is answered"])
@pytest.mark.parametrize("change", ["removed", "added"])
async def test_a_call_that_has_lost_to_a_timer_during_a_replay_stays_the_loser(
    probe, change, rival
):
    """RUN-ORDER-CHANGED: the race is new, and older events are still to come."""
    flaky, winners = Effect(OSError(), "rival"), []

    async def old(run):
        await two_steps(run)
        await run.sleep("pause", HOUR)

    async def new(run):
        if change == "removed":
            await two_steps(run, removed="b")
        if rival == "retries":
            call = run.step("rival", flaky, returns=str, retry=HOURLY)
        else:
            call = run.awaiting("rival", str)
        timed = asyncio.create_task(after_a_timer(run))
        tasks = [asyncio.ensure_future(call), timed]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        winners.append(done.pop().result())
        await asyncio.gather(*tasks)
        if change == "added":
            await two_steps(run)

    await probe.advance(old)
    await probe.advance(new, force=True)
    if rival == "is answered":
        await probe.supply_now("rival", "rival")
    probe.clock.advance(2 * HOUR)
    assert await probe.advance(new) == Completed(None)
    assert winners == ["timed"] * 2


async def test_an_added_step_that_has_a_result_but_no_position_stays_behind_a_timer(probe):
    """RUN-ORDER-CHANGED: the worker has died between the two writes."""
    slow, last, seen = Held("slow"), Held("last"), []

    async def body(run, is_new):
        if is_new:
            task = asyncio.create_task(run.step("slow", slow, returns=str))
            done, _ = await asyncio.wait([task], timeout=0.001)
            seen.append("in time" if done else "late")
            await run.step("last", last, returns=str)
        await two_steps(run)
        await run.sleep("end", HOUR)

    await probe.advance(lambda run: body(run, False))
    crashing = asyncio.create_task(probe.advance(lambda run: body(run, True), force=True))
    await last.began.wait()
    crashing.cancel()
    await asyncio.wait([crashing])
    await probe.supply_now("slow", "slow")
    last.go.set()
    await probe.advance(lambda run: body(run, True))
    assert seen == ["late"] * 2


async def test_a_replay_that_needs_an_added_step_sooner_runs_it_and_skips_nothing(probe):
    """RUN-ORDER-CHANGED: a second deploy has moved the step."""
    flaky = Effect(OSError(), 1)

    async def body(run, version):
        def added():
            return run.step("added", flaky, returns=int, retry=HOURLY)

        if version == 2:
            await asyncio.gather(added(), run.step("beside", Effect(1), returns=int))
        if version == 3:
            await added()
            await run.step("beside", Effect(1), returns=int)
        await two_steps(run)
        await run.sleep("end", 10 * HOUR)

    for version in (1, 2, 3):
        probe.clock.advance(2 * HOUR)
        outcome = await probe.advance(partial(body, version=version), force=True)
    assert outcome.key == "end"
    assert "skip" not in str(await probe.inner.load("w"))
