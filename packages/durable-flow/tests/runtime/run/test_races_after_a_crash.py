"""A worker is lost between two writes of a race, and the next one comes after the deadline."""

from itertools import count

import pytest
from crashed_races import CALLS, ID, QUOTE, crash, end_child, first_of, quote
from shop import HOUR, Shop

from durable_core import Cancelled, Finished
from durable_flow.runtime import Again, revive, send, signal, start


@pytest.mark.parametrize("is_timer_first", [True, False])
@pytest.mark.parametrize("timer", ["sleep", "timeout"])
@pytest.mark.parametrize("winner", ["signal", "message", "child", "cancellable child"])
async def test_a_race_keeps_its_winner_after_a_crash_at_any_write(winner, timer, is_timer_first):
    """RUN-ORDER-FIRST, RUN-CHILD-UNRECORDED"""
    names = (timer, winner) if is_timer_first else (winner, timer)

    async def booking(run):
        return await first_of(run, *names)

    for writes in count():
        shop, left = Shop(), count(writes, -1)
        has_crashed = await crash(shop, booking, lambda _, left=left: next(left) == 0)
        if winner == "signal":
            await signal(shop.store, ID, "paid", True)
        elif winner == "message":
            await send(shop.store, ID, "paid")
        elif "input" in await shop.store.checkpointer.load(QUOTE):
            await end_child(shop)
        elif has_crashed:
            continue  # a child that has not begun may lose
        await shop.settle({"booking": booking, "quote": quote}, 2 * HOUR)
        assert await shop.result(ID) == Finished(winner), f"after {writes} writes"
        if not has_crashed:
            break
    assert writes >= 2


async def test_a_refused_call_does_not_adopt_the_child_of_an_earlier_iteration():
    """RUN-CHILD-UNRECORDED"""
    shop = Shop()

    async def stubborn_quote(run):
        try:
            return await quote(run)
        except Cancelled:
            return await run.awaiting("last price", int)

    async def booking(run):
        if await run.input(bool):
            return await CALLS["child"](run)
        await first_of(run, "child", "sleep")
        return Again(True)

    functions = {"booking": booking, "quote": stubborn_quote}
    await start(shop.store, ID, False)
    await shop.settle(functions)
    await shop.settle(functions, HOUR)
    await signal(shop.store, QUOTE, "last price", 100)
    await shop.settle(functions)
    await revive(shop.store, ID)
    await shop.settle(functions, HOUR)
    assert "was started before" in (await shop.store.failure(ID)).reason
