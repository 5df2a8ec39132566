"""How long the relay of a cancellation to the children lasts."""

import asyncio

from timed_orders import CANCELLED, TimedOrders
from timed_world import in_virtual_time, now

from durable_flow.runtime import Run
from durable_flow.runtime._engine.cancellation.relay import Relay


def room(run):
    return run.child("room", "room/1", returns=str)


@in_virtual_time
async def test_the_relay_ends_before_a_cleanup_step_that_begins_later(caplog, monkeypatch):
    """RUN-CANCEL-RELAY: the step that ran as the child was cancelled has ended in time."""
    shop, relay, ended_at = TimedOrders(), Relay._run, []

    async def watched(self, durable):
        await relay(self, durable)
        ended_at.append(now())

    async def work(run):
        try:
            await shop.step(run, "guide", 5)
        finally:
            await shop.step(run, "tidy", 20)

    async def order(run: Run):
        await asyncio.gather(room(run), work(run))

    monkeypatch.setattr(Relay, "_run", watched)
    assert await shop.run(order) == CANCELLED
    assert shop.done[-1] == "tidy"
    assert ended_at[0] < shop.ended["tidy"]
    assert not caplog.messages
