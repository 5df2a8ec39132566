"""A workflow is cancelled while it waits for the end of another."""

import asyncio

from timed_orders import CANCELLED, TimedOrders
from timed_world import in_virtual_time, now, seconds

from durable_flow.runtime import Run, start
from durable_flow.runtime.execution import ends
from durable_flow.waiting import result_of


@in_virtual_time
async def test_a_cancelled_waiter_stops_looking_while_a_step_runs(monkeypatch):
    """RUN-WAITERS-WAIT: not even at its timeout."""
    shop, look, looked_at = TimedOrders(), ends._look, []

    async def watched(store, workflow):
        looked_at.append(now())
        return await look(store, workflow)

    async def order(run: Run):
        waiting = result_of(run, "end", "room/1", str, timeout=seconds(10))
        await asyncio.gather(waiting, shop.step(run, "guide", 20))

    monkeypatch.setattr(ends, "_look", watched)
    await start(shop.store, "room/1", delay=seconds(7200))
    assert await shop.run(order, cancel_at=1.1) == CANCELLED
    assert max(looked_at) < 1.1
