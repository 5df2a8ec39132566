"""A deploy adds a step to the loser of a race, which then never reaches its recorded calls."""

import asyncio

from durable_core import Completed
from probe import Effect

SHORT = 0.01


def cancelled(call):
    return {"event": "cancelled", "call": call}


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


async def lose(run, *keys):
    await run.step(f"before {keys[0]}", Effect(1), returns=int)
    await asyncio.gather(*(run.awaiting(key, int) for key in keys))


async def recorded(probe, *markers, **results):
    for number, marker in enumerate(markers, 1):
        await probe.supply_now(f"life:order:{number}", marker)
    for key, value in results.items():
        await probe.supply_now(key, value)


async def test_a_sleep_that_had_not_ended_does_not_end_meanwhile(probe):
    """RUN-ORDER-CHANGED: another race had cancelled it, with the step that it would hedge."""
    hedge = Effect(1)

    async def hedged(run):
        tasks = [asyncio.create_task(run.step("quote", Effect(1), returns=int))]
        tasks.append(asyncio.create_task(asyncio.sleep(SHORT)))
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            await run.step("hedge", hedge, returns=int)
        finally:
            for task in tasks:
                task.cancel()

    async def body(run):
        return await asyncio.gather(
            race(run.awaiting("first", int), lose(run, "loser")),
            race(run.awaiting("second", int), hedged(run)),
        )

    order = ["first", cancelled("loser"), "second", cancelled("quote")]
    await recorded(probe, {"order": order}, first=1, second=1)
    assert await probe.advance(body) == Completed([True, True])
    assert hedge.runs == 0


async def test_the_loser_ends_where_its_first_call_had_ended(probe):
    """RUN-ORDER-CHANGED: a `gather` that is cancelled does not wait for the others."""
    path = []

    async def contest(run):
        await race(run.awaiting("winner", int), lose(run, "quick", "slow"))
        path.append("race")

    async def beside(run):
        for key in "abc":
            await run.awaiting(key, int)
            path.append(key)

    async def body(run):
        await asyncio.gather(contest(run), beside(run))

    await recorded(
        probe,
        {"order": [], "waiting": ["winner", "quick", "slow", "a"]},
        {"order": ["winner", cancelled("quick"), "a", "b", cancelled("slow"), "c"]},
        **dict.fromkeys(["winner", *"abc"], 1),
    )
    await probe.advance(body)
    assert path == ["race", "a", "b", "c"]


async def test_two_losers_end_each_in_its_own_place(probe):
    """RUN-ORDER-CHANGED"""
    path = []

    async def loser(run, key):
        try:
            await lose(run, key)
        finally:
            path.append(key)

    async def beside(run):
        await run.awaiting("between", int)
        path.append("between")

    async def body(run):
        contest = race(run.awaiting("winner", int), loser(run, "quick"), loser(run, "slow"))
        await asyncio.gather(contest, beside(run))

    await recorded(
        probe,
        {"order": [], "waiting": ["winner", "quick", "slow", "between"]},
        {"order": ["winner", cancelled("quick"), "between", cancelled("slow")]},
        winner=1,
        between=1,
    )
    await probe.advance(body)
    assert path == ["quick", "between", "slow"]
