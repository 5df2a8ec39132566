"""A fork of a history that lacks the position of an early answer."""

import asyncio
from datetime import timedelta

import pytest
from orders import Orders

from durable_flow.fork import fork
from durable_flow.runtime import Run, revive, start
from durable_flow.runtime._engine.waits.early_answers import EarlyAnswers

DAY = timedelta(days=1)


class Shop(Orders):
    async def work(self, body, days=0):
        await self.settle_rounds(body, days + 1, DAY)

    async def order(self, run: Run):
        await run.input(str)
        await run.step("charge", self.do, "charge")
        await run.sleep("pack", DAY)
        (note,) = await run.receive("note", str, after=None)
        await run.step("label", self.do, "label")
        confirmed = await run.awaiting("confirmed", bool)
        await run.step("ship", self.do, "ship")
        return [note.value, confirmed]


@pytest.fixture
def shop():
    return Shop()


async def test_without_a_recorded_position_a_fork_names_the_steps_at_risk(shop, monkeypatch):
    """RUN-FORK-WAIT: as in a history without an order. One more pass records it."""

    async def order(run: Run):
        await run.step("charge", shop.do, "charge")
        await run.awaiting("confirmed", bool)

    await start(shop.store, "a")
    await shop.store.arrive("a", "confirmed", "mistyped")
    with monkeypatch.context() as patch:
        patch.setattr(EarlyAnswers, "record_positions", lambda *_, **__: asyncio.sleep(0))
        await shop.work(order, days=20)
    with pytest.raises(ValueError, match=r"would run \['charge'\] again"):
        await fork(shop.store, "a", "b", before="confirmed")
    assert await revive(shop.store, "a")
    await shop.work(order)
    await fork(shop.store, "a", "b", before="confirmed")
    assert "charge" in await shop.store.checkpointer.load("b")
