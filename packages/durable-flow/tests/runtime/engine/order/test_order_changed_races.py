"""A race keeps its winner when a deploy changes its branches."""

import asyncio
from contextlib import suppress
from datetime import timedelta

from durable_core import Completed
from probe import Effect, Held

HOUR = timedelta(hours=1)
SHORT, NEVER = 0.01, 3600


async def race(*branches):
    """Returns whether the first branch has won, once the others have ended."""
    tasks = list(map(asyncio.ensure_future, branches))
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return tasks[0].done()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def test_the_loser_ends_while_another_one_sleeps_in_its_cleanup(probe, caplog):
    """RUN-ORDER-CHANGED: the order has a later timer next, and a lease is a long time."""

    async def closing():
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(SHORT)

    async def idle(run):
        if is_new:
            await run.step("added", Effect(1), returns=int)
        await asyncio.Event().wait()

    async def body(run):
        await race(run.step("winner", Effect(1), returns=int), closing(), idle(run))
        with suppress(TimeoutError):
            await asyncio.wait_for(run.step("slow", Held(1), returns=int), SHORT)
        await run.sleep("end", HOUR)

    is_new = False
    await probe.advance(body)
    probe.clock.advance(HOUR)
    is_new = True
    assert await probe.advance(body, alive=HOUR, budget=2 * HOUR) == Completed(None)
    assert not caplog.messages


async def test_a_race_of_sleeps_that_a_deploy_moves_into_a_task_keeps_its_winner(probe):
    """RUN-ORDER-CHANGED: one function sets both timers, so only their tasks tell them apart."""

    async def pause(seconds):
        await asyncio.sleep(seconds)

    async def race(run, seconds):
        tasks = [asyncio.create_task(pause(one)) for one in (NEVER, seconds)]
        tasks.append(asyncio.create_task(run.step("quote", Held(1), returns=int)))
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
        await asyncio.wait(pending)
        return tasks.index(done.pop())

    async def moved(run):
        return await asyncio.create_task(race(run, NEVER))

    assert await probe.advance(lambda run: race(run, SHORT)) == Completed(1)
    assert await probe.advance(moved) == Completed(1)
