"""`crash_everywhere` on an engine whose history is its order, and that records each exception."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest

import durable_core
from durable_conformance.testing import crash_everywhere
from durable_core import Run
from durable_core.errors import Misconfigured

HOUR = timedelta(hours=1)


async def do() -> None:
    pass


async def refuse() -> None:
    raise LookupError


async def after(turns: int) -> int:
    for _ in range(turns):
        await asyncio.sleep(0)
    return turns


@pytest.mark.parametrize("waits", [False, True])
async def test_a_caught_exception_needs_no_declaration(waits):
    async def order(run: Run) -> str:
        try:
            await run.step("ship", refuse)
        except LookupError:
            await run.step("refund", do)
        if waits:
            await run.sleep("rest", HOUR)
        return "refunded"

    survived = await crash_everywhere(order, raise_once=True)
    assert survived.value == "refunded"
    assert "ship" not in survived.keys


async def test_parallel_steps_end_in_their_first_order_after_each_crash():
    async def order(run: Run) -> list[int]:
        seen: list[int] = []

        async def branch(turns: int) -> None:
            seen.append(await run.step(f"after {turns}", after, turns))

        await asyncio.gather(*map(branch, (400, 0, 200)))
        await run.step("mail", do)
        return seen

    assert (await crash_everywhere(order)).value == [0, 200, 400]


async def test_a_step_that_has_lost_a_race_may_be_repeated():
    turns = [10**9, 0]

    async def quote() -> int:
        return await after(turns.pop(0))

    async def order(run: Run) -> int:
        slow = asyncio.create_task(run.step("quote", quote))
        await run.step("patience", after, 50)
        slow.cancel()
        with suppress(asyncio.CancelledError):
            await slow
        await run.step("log", do)
        return await run.step("quote", quote)

    assert (await crash_everywhere(order, ignore=[turns])).value == 0


async def test_it_warns_once_of_a_step_after_a_gathered_cancellation():
    async def order(run: Run) -> str:
        await asyncio.gather(run.step("flight", do), run.step("hotel", do), return_exceptions=True)
        await run.step("tickets", do)
        return "booked"

    with pytest.warns(
        UserWarning, match="Cancelled as a value, and goes on to 'tickets'"
    ) as caught:
        assert (await crash_everywhere(order)).value == "booked"
    assert len(caught) == 1


async def test_it_raises_the_refusal_of_a_store_in_the_workflow_function(tmp_path):
    async with durable_core.open(f"sqlite:///{tmp_path}/store.db") as store:

        async def order(run: Run) -> None:
            await durable_core.start(store, "other/1")

        with pytest.raises(Misconfigured, match="into a step"):
            await crash_everywhere(order, fail_on_io=True)


async def test_a_race_of_short_timers_may_end_otherwise_after_a_crash():
    async def pack() -> None:
        await asyncio.sleep(0.01)

    async def order(run: Run) -> str:
        async def after_packing() -> None:
            await run.step("pack", pack)
            await asyncio.sleep(0.015)

        packed = asyncio.create_task(after_packing())
        late = asyncio.create_task(asyncio.sleep(0.02))
        done, _ = await asyncio.wait([packed, late], return_when=asyncio.FIRST_COMPLETED)
        await asyncio.gather(packed, late)
        return "late" if late in done else "in time"

    assert (await crash_everywhere(order)).crashes == 2
