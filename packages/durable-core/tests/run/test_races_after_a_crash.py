"""A worker is lost between two writes of a race, and the next one comes after the deadline."""

import asyncio
from itertools import count

import pytest
from shop import HOUR, Shop

from durable_core import Again, Cancelled, Finished, cancel, revive, send, signal, start
from durable_core.errors import Fenced

ID = "booking/1"
QUOTE = "quote/1"
CALLS = {
    "sleep": lambda run: run.sleep("expired", HOUR),
    "timeout": lambda run: run.awaiting("withdrawn", bool, timeout=HOUR, default=False),
    "signal": lambda run: run.awaiting("paid", bool),
    "message": lambda run: run.receive("mail", str, after=None),
    "child": lambda run: run.child("quote", QUOTE, returns=int),
    "cancellable child": lambda run: run.child("quote", QUOTE, returns=int, cancellable=True),
}


async def quote(run):
    return await run.awaiting("price", int)


async def first_of(run, *names):
    tasks = {name: asyncio.create_task(CALLS[name](run)) for name in names}
    done, pending = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return next(name for name in names if tasks[name] in done)


async def crash(shop, booking, is_lost):
    """Runs the booking up to a write that is lost, and returns whether there was one.

    The store takes no later write of that pass either.
    """
    checkpointer, lost = shop.store.checkpointer, []
    real_record = checkpointer.record

    async def record(holder, key, value, **options):
        if holder.workflow == ID and (lost or is_lost(key)):
            lost.append(key)
            raise Fenced(ID, holder.token)
        return await real_record(holder, key, value, **options)

    await start(shop.store, ID)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(checkpointer, "record", record)
        await shop.settle({"booking": booking, "quote": quote})
    return bool(lost)


async def end_child(shop):
    await signal(shop.store, QUOTE, "price", 100)
    await shop.settle({"quote": quote})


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


@pytest.mark.parametrize("names", [("sleep", "child"), ("child", "sleep")])
@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_what_an_older_worker_has_decided_stays(names, is_cancelled, policy, monkeypatch):
    """RUN-CHILD-UNRECORDED: that worker has left the start unrecorded."""
    shop, seen = Shop(), []

    async def booking(run):
        try:
            winner = await first_of(run, *names)
            await run.step("act", shop.note, winner)
        except Cancelled:
            winner = "cancelled"
            await run.step("undo", shop.note, winner)
        seen.append(winner)
        await run.awaiting("closed", bool)
        return winner

    assert await crash(shop, booking, "child:quote".__eq__)
    await end_child(shop)
    if is_cancelled:
        await cancel(shop.store, ID)
    with monkeypatch.context() as patch:
        skipped = "durable_core.worker._turn.record_ended_children"
        patch.setattr(skipped, lambda _: asyncio.sleep(0), raising=False)
        await shop.settle({"booking": booking}, 2 * HOUR)
    await signal(shop.store, ID, "closed", True)
    await shop.settle({"booking": booking}, cache=policy)
    assert await shop.result(ID) == Finished(seen[0])
    assert shop.log == seen[:1]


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
