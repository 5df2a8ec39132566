"""Which branches the gate releases after a cancellation."""

import asyncio

import pytest
from orders import HOUR, ORDER, Orders, cancel_and_work

from durable_core import Cancelled, Failed, Retry
from durable_flow.runtime import Run, cancel, start
from durable_flow.runtime._engine.cancellation.delivery import Delivery

CANCELLED = Failed("enough", cancelled=True)


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def as_step(shop, run, name):
    await shop.step(run, name)


def conference(shop, book=as_step, rooms=6):
    async def order(run: Run):
        at_once = asyncio.Semaphore(2)

        async def reserve(room):
            async with at_once:
                await book(shop, run, f"book {room}")
                await run.awaiting(f"confirmed {room}", bool)

        try:
            await asyncio.gather(*map(reserve, range(rooms)))
        except Cancelled:
            await asyncio.gather(shop.step(run, "unbook"))
            await run.sleep("grace", HOUR)
            await shop.step(run, "apologize")
            raise

    return order


async def test_recorded_calls_replay(shop):
    """RUN-CANCEL-BRANCHES: an older worker has let the branch go on."""
    order = conference(shop)
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, ORDER, "enough")
    point = {"call": "confirmed 0", "at": shop.clock.now().isoformat()}
    await shop.store.checkpointer.supply(ORDER, "cancelled:", point)
    await shop.store.checkpointer.supply(ORDER, "book 2", "book 2")
    assert await shop.work(order) == CANCELLED
    told = [key.removeprefix("life:told:") for key in await shop.records()]
    assert "confirmed 2" in told
    assert shop.done == ["book 0", "book 1", "unbook", "apologize"]


async def test_only_shielded_calls_are_next_at_the_gate_while_a_cleanup_waits(shop, monkeypatch):
    """RUN-CANCEL-BRANCHES: a replay asks this before it fires a timer."""
    release, forecasts = Delivery.release, []

    def watched(self, at_gate, branches):
        if self.is_delivered and shop.tried["return a"] and "return a" not in shop.done:
            forecasts.append(({call.key for call in at_gate}, self.next_released(at_gate)))
        return release(self, at_gate, branches)

    async def order(run: Run):
        async def rent(name):
            try:
                await run.awaiting(name, bool)
            finally:
                await shop.step(run, f"return {name}", retry=Retry(attempts=3))

        async def renew():
            await run.sleep("pause", HOUR / 2)
            for number in range(10):
                await shop.step(run, f"renew {number}")

        renting = asyncio.gather(rent("a"), rent("b"))
        _shield = asyncio.shield(renew())
        await renting

    monkeypatch.setattr(Delivery, "release", watched)
    shop.outages["return a"] = 2
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)  # a shield has to begin before the cancellation
    assert await cancel_and_work(shop, order) == CANCELLED
    at_gate, released = forecasts[0]
    assert (len(at_gate), at_gate - set(released)) == (2, {"b"})
