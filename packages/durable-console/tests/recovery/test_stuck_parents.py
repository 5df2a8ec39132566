"""A parent that has missed the end of its revived child is reported, and no other parent is."""

import asyncio
from datetime import timedelta

import pytest
from desk import Desk, text_of

from durable_console._service.recovery import stuck_parents
from durable_console.doctor import examined
from durable_core import Retry
from durable_flow.runtime import Run, cancel, revive, signal, start, status

HOUR = timedelta(hours=1)


class Shop(Desk):
    is_down = True

    async def ship(self) -> None:
        if self.is_down:
            raise OSError

    async def shipment(self, run: Run) -> None:
        await run.step("ship", self.ship, retry=Retry(attempts=1))
        try:
            await run.awaiting("delivered", bool)
            await run.step("confirm", self.ship, retry=Retry(attempts=1))
        finally:
            if run.workflow == "shipment/slow":
                await run.awaiting("closed", bool)

    async def order(self, run: Run) -> None:
        keys = await run.input(list[str])
        await asyncio.gather(*(run.child(key, f"shipment/{key}", returns=object) for key in keys))

    async def batch(self, run: Run) -> None:
        await run.child("order", "order/1", ["1"], returns=object)

    async def settle(self):
        names = "shipment", "order", "batch"
        await self.settle_rounds({name: getattr(self, name) for name in names}, 2, HOUR)

    async def fail_and_revive(self, workflow, *keys):
        await start(self.store, workflow, list(keys))
        await self.settle()
        self.is_down = False
        assert await revive(self.store, workflow)
        await self.settle()

    async def end_child_unnoticed(self):
        await self.store.scheduler.make_due("shipment/1")
        (turn,) = await self.store.begin(timedelta(0), HOUR)
        await self.store.finish(turn, None)

    async def findings(self):
        return [one for one in await examined(self.store) if "parent" in one.said]


@pytest.fixture
def shop(monkeypatch):
    return Shop(monkeypatch)


async def test_a_stuck_parent_is_named_with_the_command_that_frees_it(shop):
    await shop.fail_and_revive("batch/1")
    await shop.end_child_unnoticed()
    assert not await shop.findings()  # the child may be about to wake it
    shop.clock.advance(HOUR)

    (finding,) = await shop.findings()
    assert finding.verdict == "note"
    assert "1 parent waits for a child that has ended: order/1." in finding.said
    for workflow in "order/1", "batch/1":
        page = text_of(await shop.page(f"workflow?id={workflow}"))
        for said in page, await shop.cli("show", workflow):
            assert "durable wake order/1" in said
            assert "may run a failed child again" in said
    assert "durable wake order/1" in await shop.cli("retry", "order/1")
    assert "has not failed: `durable show`" in await shop.cli("retry", "batch/1")
    assert (await status(shop.store, "order/1")).state == "waiting"

    await shop.cli("wake", "order/1")
    assert not await shop.findings()
    await shop.settle()
    assert (await status(shop.store, "batch/1")).state == "finished"


@pytest.mark.parametrize("is_supplied", [False, True])
async def test_a_purged_child_counts_as_failed_unless_its_result_is_supplied(shop, is_supplied):
    await shop.fail_and_revive("order/1", "1")
    await shop.end_child_unnoticed()
    shop.clock.advance(HOUR)
    assert await shop.store.sweep(await shop.store.scheduler.now()) == 1
    assert "will count as failed" in await shop.cli("show", "order/1")
    if is_supplied:
        await shop.store.checkpointer.supply("order/1", "1", None)
    await shop.cli("wake", "order/1")
    await shop.settle()
    assert (await status(shop.store, "order/1")).state == ("finished" if is_supplied else "failed")


@pytest.mark.parametrize("event", ["nothing", "finishes", "fails", "cancel", "cancel child"])
async def test_twin_a_parent_with_a_child_at_work_is_not_stuck(shop, event):
    await shop.fail_and_revive("order/1", "1", "slow")
    shop.is_down = event == "fails"
    if event.startswith("cancel"):
        await cancel(shop.store, "order/1" if event == "cancel" else "shipment/1")
    elif event != "nothing":
        await signal(shop.store, "shipment/1", "delivered", True)
    await shop.settle()
    assert not await shop.findings()
    assert "is stuck" not in await shop.cli("show", "order/1")


async def test_the_search_passes_over_a_large_name_and_says_so(shop, monkeypatch):
    monkeypatch.setattr(stuck_parents, "_PAGE", 2)
    await shop.fail_and_revive("order/1", "1")
    await shop.end_child_unnoticed()
    shop.clock.advance(HOUR)
    for number in range(100):
        await shop.store.checkpointer.supply(f"account/{number}", "note", None)
    assert [one.verdict for one in await shop.findings()] == ["note", "unknown"]
