"""Loops that poll, in a replay of a given order."""

import asyncio

import pytest

from durable_core import Completed
from probe import Effect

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
@pytest.mark.parametrize("call", ["approval", "made after the failure"])
async def test_the_cancellations_of_a_failed_pass_do_not_hold_up_its_retry(probe, pause, call):
    """RUN-ORDER-FAILED: the step succeeds this time, so its task group cancels nothing."""

    async def pay(run):
        await run.step("pay", Effect(1), returns=int)
        await run.step("receipt", Effect(1), returns=int)

    async def body(run):
        watching = asyncio.create_task(watch(run, Effect("exported"), pause, Effect(1)))
        async with asyncio.TaskGroup() as group:
            group.create_task(pay(run))
            approval = group.create_task(run.awaiting("approval", bool))
            exported = await watching
            approval.cancel()
        return exported

    # as a stored order may be if `export` ends while the failure of `pay` is on its way out
    order = ["pay", {"event": "cancelled", "call": call}, "export"]
    await probe.supply_now("life:order:1", {"order": order})
    await probe.supply_now("export", "exported")
    assert await probe.advance(body) == Completed("exported")


@pytest.mark.parametrize("pause", [by_wait, by_sleep])
async def test_a_new_timer_ends_the_wait_for_later_cancellations(probe, pause):
    """RUN-ORDER-FAILED: another call had returned while the failure was on its way out."""

    async def body(run):
        approval = asyncio.create_task(run.awaiting("approval", bool))
        steps = [run.step(name, Effect(1), returns=int) for name in ("pay", "other")]
        exported, *_ = await asyncio.gather(
            watch(run, Effect("exported"), pause, Effect(1)), *steps
        )
        approval.cancel()
        return exported

    order = ["pay", "other", {"event": "cancelled", "call": "approval"}, "export"]
    await probe.supply_now("life:order:1", {"order": order})
    await probe.supply_now("other", 1)
    assert await probe.advance(body) == Completed("exported")


async def test_a_step_that_recovers_leaves_the_cancellation_of_another_race(probe):
    """RUN-ORDER-FAILED: a deploy has added a step before it, and the answer came too late."""
    ship = Effect(1)

    async def approve(run):
        await run.awaiting("approval", bool)
        await run.step("ship", ship, returns=int)

    async def body(run):
        mail = asyncio.create_task(run.step("mail", Effect(1), returns=int))
        approval = asyncio.create_task(approve(run))
        await run.step("refusal", Effect(1), returns=int)
        await run.step("added", Effect(1), returns=int)
        approval.cancel()
        await asyncio.wait([approval, mail])

    order = ["mail", "refusal", {"event": "cancelled", "call": "approval"}]
    await probe.supply_now("life:order:1", {"order": order})
    await probe.supply_now("refusal", 1)
    await probe.supply_now("approval", True)
    assert await probe.advance(body) == Completed(None)
    assert ship.runs == 0
