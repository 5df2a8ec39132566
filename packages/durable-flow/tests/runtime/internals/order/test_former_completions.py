"""A history that has passed an `as_completed` of bare coroutines, which is now refused."""

import asyncio
from datetime import timedelta

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, start
from durable_flow.runtime._engine.lane.completions import Completions

DAY = timedelta(days=1)
HOTELS = list(range(30))


async def look(hotel: int) -> int:
    return hotel


async def order(run):
    async def search(hotel):
        return await run.step(f"search {hotel}", look, hotel)

    found = [await one for one in asyncio.as_completed(list(map(search, HOTELS)))]
    await run.sleep("think", DAY)
    return sorted(found)


async def test_a_history_that_has_passed_the_line_goes_on(monkeypatch, caplog):
    """RUN-AS-COMPLETED-REFUSED"""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await start(store, "order/1")
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(Completions, "check_start", lambda *_: None)
        await Worker(store).settle({"order": order})
    assert await result(store, "order/1") is None

    clock.advance(DAY)
    await Worker(store).settle({"order": order})
    assert await result(store, "order/1") == Finished(HOTELS)
    assert caplog.text.count("Pass it a list of tasks") == 1
