"""A saga whose block ends with an `asyncio.sleep`, which is no call of the run."""

import asyncio

import pytest
from saga_shop import Shop, each_cache
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Finished
from durable_flow.runtime import cancel, signal


def cooling_off(_run):
    return asyncio.sleep(10)


@each_cache
@pytest.mark.parametrize("by_deadline", [False, True])
@pytest.mark.parametrize("has_outage", [False, True])
@in_virtual_time
async def test_a_cancellation_in_the_last_sleep_undoes_it(has_outage, by_deadline, cache, caplog):
    """RUN-SAGA-SLEEP"""
    shop = Shop(cooling_off)
    async with shop.worker(cache=cache):
        await shop.start(2, deadline=seconds(4) if by_deadline else None)
        if not by_deadline:
            await cancel(shop.store, ORDER)
        if not has_outage:
            await shop.after(60)
    await shop.after(60)
    async with shop.worker(cache=cache):
        assert (await shop.after(60)).cancelled
    assert shop.done == ["charge", "refund"]
    assert "cleanup" not in caplog.text


@pytest.mark.parametrize("has_wait", [False, True])
@in_virtual_time
async def test_each_parallel_saga_is_undone(has_wait):
    """RUN-SAGA-SLEEP"""

    class Basket(Shop):
        async def line(self, run, item, duration):
            async with self.paid(run, item):
                await asyncio.sleep(duration)

        async def order(self, run):
            waits = [run.awaiting("confirmed", bool)] if has_wait else []
            await asyncio.gather(self.line(run, "tea", 10), self.line(run, "jam", 12), *waits)

    shop = Basket()
    async with shop.worker():
        await shop.start(2)
        await cancel(shop.store, ORDER)
        assert (await shop.after(200)).cancelled
    assert sorted(shop.done[2:]) == ["refund jam", "refund tea"]


@in_virtual_time
async def test_twin_a_cancellation_in_the_last_step_comes_too_late():
    """RUN-SAGA-SLEEP"""

    async def ship_and_pause(run):
        await shop.step(run, "ship")
        await asyncio.sleep(1)

    shop = Shop(ship_and_pause)
    shop.durations["ship"] = 5
    async with shop.worker():
        await shop.start(2)
        await cancel(shop.store, ORDER)
        assert await shop.after(60) == Finished(None)
    assert shop.done == ["charge", "ship"]


@pytest.mark.parametrize("where", ["complete", "shield", "cleanup"])
@in_virtual_time
async def test_twin_a_block_that_is_complete_or_protected_stays(where):
    """RUN-SAGA-SLEEP: although each replay sleeps again."""

    class Order(Shop):
        async def order(self, run):
            paying = super().order(run)
            try:
                if where != "cleanup":
                    await (asyncio.shield(paying) if where == "shield" else paying)
            finally:
                if where == "cleanup":
                    await paying
            await run.awaiting("delivered", bool)

    shop = Order(cooling_off)
    async with shop.worker():
        await shop.start(20 if where == "complete" else 2)
        await cancel(shop.store, ORDER)
        assert (await shop.after(200)).cancelled
    assert shop.done == ["charge"]


@in_virtual_time
async def test_twin_the_look_for_a_cancellation_does_not_change_the_order(monkeypatch):
    """RUN-SAGA-SLEEP: a replay of the complete block does not look."""
    paths = []

    class Order(Shop):
        async def order(self, run):
            path = []

            async def note(name, work):
                await work
                path.append(name)
                await self.step(run, f"after {name}")

            await asyncio.gather(note("paid", super().order(run)), note("packed", pack(run)))
            paths.append(path)
            await run.awaiting("delivered", bool)

    def pack(run):
        return shop.step(run, "pack")

    async def slow_history(workflow):
        await asyncio.sleep(2)
        return await history(workflow)

    shop = Order(cooling_off)
    shop.durations["pack"] = 11
    history = shop.store.checkpointer.history
    monkeypatch.setattr(shop.store.checkpointer, "history", slow_history)
    async with shop.worker(cache=None):
        await shop.start(30)
        await signal(shop.store, ORDER, "delivered", True)
        assert await shop.after(30) == Finished(None)
    assert paths == [["paid", "packed"]] * 2
