"""Early answers in a replay of a given order."""

import asyncio
from datetime import timedelta

HOUR = timedelta(hours=1)
SHORT = 0.01


async def test_a_step_added_to_the_loser_of_an_early_answer_does_not_delay_its_end(probe):
    """RUN-ORDER-CHANGED, RUN-ORDER-OLD: the loser did not wait for its call to be cancelled."""
    path = []

    async def lose(run):
        await run.step("added", asyncio.sleep, SHORT, returns=object)
        waiting = asyncio.ensure_future(run.awaiting("loser", str))
        try:
            await asyncio.wait([waiting])
        finally:
            waiting.cancel()

    async def contest(run):
        tasks = [asyncio.ensure_future(run.awaiting("winner", str))]
        tasks.append(asyncio.create_task(lose(run)))
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        tasks[1].cancel()
        await asyncio.wait(tasks)
        path.append("race")

    async def beside():
        await asyncio.sleep(SHORT)
        path.append("sleep")

    async def body(run):
        await asyncio.gather(contest(run), beside())
        await run.sleep("end", HOUR)

    # as the workflow left it before it had the added step
    order = [
        {"event": "returned", "call": "winner", "inline": True, "noted": True},
        {"ticks": ["sleep in beside/beside#1"], "count": 1},
        {"event": "cancelled", "call": "loser"},
    ]
    await probe.supply_now("winner", "early")
    await probe.supply_now("life:order:1", {"order": order})
    await probe.advance(body)
    assert path == ["race", "sleep"]
