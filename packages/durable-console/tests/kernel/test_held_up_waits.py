"""A cancellation that waits for a sleep, a signal or a child in `finally` is shown to operators."""

from datetime import timedelta

import pytest

from durable_core import Worker, cancel, result, start

WEEK = timedelta(weeks=1)
WAITS = {
    "sleep": lambda run: run.sleep("drain", WEEK),
    "signal": lambda run: run.awaiting("drain", bool, timeout=WEEK, default=False),
    "child": lambda run: run.child("drain", "drain/1", returns=object),
}


@pytest.mark.parametrize("wait", WAITS)
async def test_it_is_listed_as_stuck_and_yields_to_give_up(desk, wait):
    async def rental(run):
        try:
            await run.now("rented")
        finally:
            await WAITS[wait](run)

    async def drain(run):
        await run.sleep("drain", WEEK)

    async def settle():
        await Worker(desk.store).settle({"rental": rental, "drain": drain})

    await start(desk.store, "rental/1")
    await settle()
    assert "rental/1" not in await desk.cli("list", "--stuck")
    await cancel(desk.store, "rental/1")
    await settle()
    assert "rental/1" in await desk.cli("list", "--stuck")
    shown = await desk.cli("show", "rental/1")
    assert "its cancellation waits for the cleanup call 'drain'" in shown
    assert "--give-up drain" in shown

    await desk.cli("cancel", "rental/1", "--give-up", "drain", "--yes")
    await settle()
    assert (await result(desk.store, "rental/1")).cancelled
    assert "The cleanup step 'drain' was given up" in await desk.cli("show", "rental/1")
