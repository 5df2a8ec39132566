"""The positions of calls in a replay of a given order."""

import asyncio
from datetime import timedelta

import pytest
from recorded_order import in_parallel, recorded

from durable_core import Cancelled, Completed, keys
from probe import Effect

HOUR = timedelta(hours=1)


async def test_the_chosen_call_raises_before_a_failed_step_that_has_a_position(probe):
    """RUN-CANCEL: the order has the step next, and the step waits at the gate."""
    raised = []

    async def note_cancelled(call):
        try:
            await call
        except Cancelled as cancelled:
            raised.append(cancelled.key)
            raise

    async def body(run):
        approval = asyncio.create_task(note_cancelled(run.awaiting("approval", bool)))
        remind = run.step("remind", Effect(ConnectionError()), returns=int)
        await asyncio.gather(approval, note_cancelled(remind))

    await probe.supply_now("life:order:1", {"order": ["remind"], "waiting": ["approval"]})
    await probe.supply_now(keys.CANCEL, "not needed")
    await probe.advance(body)
    with pytest.raises(Cancelled):
        await probe.advance(body)
    assert raised == ["approval", "remind"]


async def test_a_result_without_a_position_returns_before_those_that_were_stored_later(probe):
    """RUN-ORDER: the step once ran alone, because other workflows had the slots of a semaphore."""
    await recorded(probe, {"order": ["b", "a"]}, alone=1, a=1, b=1)
    outcome = await probe.advance(lambda run: in_parallel(run, "a", "b", "alone"))
    assert outcome == Completed(["alone", "b", "a"])


async def test_a_sleep_that_returned_inline_does_so_again_when_the_clock_goes_back(probe):
    """RUN-ORDER-OLD: the order says that the sleep is over, so it is no work to be done."""

    async def body(run):
        calls = [run.sleep("deadline", HOUR), run.awaiting("paid", bool)]
        tasks = list(map(asyncio.ensure_future, calls))
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await asyncio.wait(tasks)
        return len(done)

    deadline = probe.clock.now() + HOUR
    await probe.supply_now(keys.SLEEP + "deadline", deadline.isoformat())
    inline = {"event": "returned", "inline": True, "noted": True}
    order = [{**inline, "call": "deadline"}, {**inline, "call": "paid"}]
    await recorded(probe, {"order": order}, paid=True)
    assert await probe.advance(body) == Completed(2)


async def count_winners(run, *names):
    """Returns how many of some waits have ended when the first has, and cancels the others."""
    tasks = [asyncio.ensure_future(run.awaiting(name, int)) for name in names]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    await asyncio.wait(tasks)
    return len(done)


async def test_a_loser_that_ends_inline_lets_the_next_race_return_inline(probe):
    """RUN-ORDER-OLD: the history without an order had both answers of the second race."""

    async def body(run):
        return [await count_winners(run, "loser", "a"), await count_winners(run, "b", "c")]

    await recorded(probe, a=1, b=1, c=1)
    assert await probe.advance(body) == Completed([1, 2])


async def test_a_loser_that_ended_inline_does_so_again_before_the_race_of_another_branch(probe):
    """RUN-ORDER-OLD: that branch keeps the pass from being quiet."""
    counts = []

    async def later(run):
        for _ in range(30):
            await asyncio.sleep(0)
        return await count_winners(run, "b", "c")

    async def body(run):
        counts.append(await asyncio.gather(count_winners(run, "loser", "a"), later(run)))
        await run.sleep("end", HOUR)

    await recorded(probe, a=1, b=1, c=1)
    for _ in range(2):
        await probe.advance(body)
    assert counts == [[1, 2]] * 2
