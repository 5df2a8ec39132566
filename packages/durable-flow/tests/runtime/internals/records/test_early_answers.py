"""The record of an answer that comes before its wait."""

from datetime import timedelta

import pytest
from workbench import Workbench

from durable_flow.runtime import Run, start

DAY = timedelta(days=1)


class World(Workbench):
    """It has one workflow: `w`."""

    async def work(self, body, days=0):
        await self.settle_rounds(body, days + 1, DAY)
        return await self.result("w")

    def before(self, monkeypatch, owner, method, interruption):
        """Lets something happen just before the next call of a method."""
        real = getattr(owner, method)

        async def interrupted(*arguments, **options):
            monkeypatch.setattr(owner, method, real)
            await interruption()
            return await real(*arguments, **options)

        monkeypatch.setattr(owner, method, interrupted)


@pytest.fixture(params=["memory", "split"])
def world(request):
    return World(is_split=request.param == "split")


@pytest.mark.parametrize("is_early", [False, True])
async def test_only_an_early_answer_costs_a_record(world, is_early):
    """RUN-EARLY: it names the later records that precede the wait."""

    async def order(run: Run):
        await run.now("ordered")
        await run.awaiting("paid", bool)
        await run.now("shipped")

    await start(world.store, "w")
    if not is_early:
        await world.work(order)
    await world.store.arrive("w", "paid", True)
    await world.work(order)
    assert (await world.store.checkpointer.load("w")).get("life:asked:paid") == (
        ["clock:ordered"] if is_early else None
    )
