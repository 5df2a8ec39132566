"""When the order of parallel calls is recorded, and what a replay makes of its records."""

import asyncio
from datetime import timedelta

import pytest

from durable_core import Completed, NotParsed, keys
from probe import Effect

HOUR = timedelta(hours=1)
DAY = timedelta(days=1)


async def first_of(**calls):
    """Returns the name of the call that ends first, and cancels the others."""
    tasks = {name: asyncio.ensure_future(call) for name, call in calls.items()}
    done, pending = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return next(name for name, task in tasks.items() if task in done)


def racing(done, rival=lambda run: run.awaiting("paid", bool)):
    """Returns a body in which a rival races a timer of one hour.

    The effect that follows appends the winner to `done`.
    """

    async def do(what: str) -> None:
        done.append(what)

    async def body(run):
        winner = await first_of(ship=rival(run), release=run.sleep("late", HOUR))
        await run.step(winner, do, winner)
        await run.sleep("cool off", DAY)
        return winner

    return body


async def after(other: Effect, value: str) -> str:
    """An effect that ends some time after another one."""
    while not other.runs:  # noqa: ASYNC110 - it counts turns of the event loop
        await asyncio.sleep(0)
    await asyncio.sleep(0.002)
    return value


async def notes(probe):
    return [key for key in await probe.inner.load("w") if key.startswith(keys.ORDER)]


async def test_a_sequential_workflow_records_no_order(probe):
    """RUN-ORDER-ALONE: nor does `each`, whose results have the order of its items."""

    async def body(run):
        await run.step("a", Effect(1), returns=int)
        await run.awaiting("early", int)
        await run.each("pages", after, [], returns=str)
        await run.each("items", Effect(1), range(5), returns=int)
        await asyncio.create_task(run.now("now"))
        await run.sleep("nap", HOUR)
        return await run.awaiting("late", int)

    await probe.supply_now("early", 1)
    await probe.advance(body)
    probe.clock.advance(HOUR)
    await probe.advance(body)
    await probe.supply_now("late", 2)
    assert await probe.advance(body) == Completed(2)
    assert await notes(probe) == []


@pytest.mark.parametrize("stored", [None, {"order": [5]}, {"order": [{"skip": 3}]}])
async def test_an_unreadable_order_is_refused(probe, stored):
    """RUN-ORDER: and not taken for none."""
    await probe.supply_now(f"{keys.ORDER}1", stored)
    with pytest.raises(NotParsed, match="life:order:1"):
        await probe.advance(racing([]))
