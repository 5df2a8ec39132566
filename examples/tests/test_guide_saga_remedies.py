"""The saga of the manual avoids the known limitations that name it as their remedy."""

import pytest

from durable_core import Finished, GiveUp, cancel, delete, revive
from examples.tests.pages import Page, settled


class Shop:
    def __init__(self, store, clock):
        self.store, self.clock = store, clock
        self.page = Page("parallel")
        self.page.update(arrange=self.arrange, release=self.release)
        self.package = self.page["large_package"]
        self.released = []
        self.is_down = False

    async def arrange(self, run, item):
        if not await run.awaiting("confirmed", bool):
            raise GiveUp("sold out")

    async def release(self, item: str) -> None:
        if self.is_down:
            raise ConnectionError("the agency is down")
        self.released.append(item)

    async def work(self, hours=1):
        await settled(self.store, self.clock, [self.package, self.page["part"]], hours)
        return await self.package.result(self.store, 1)


@pytest.fixture
async def shop(durable, clock):
    shop = Shop(durable, clock)
    await shop.package.start(durable, 1, ["car"])
    await shop.work()
    return shop


async def decline(store, child):
    await store.arrive(child, "confirmed", False)


@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("end", [decline, cancel, delete])
async def test_a_saga_refunds_once_however_its_child_ends(shop, end, is_cancelled):
    [child] = await shop.store.workflows(prefix="part/")
    if is_cancelled:
        await shop.package.cancel(shop.store, 1)
    await end(shop.store, child.workflow)
    assert await shop.work() == Finished(False)
    assert shop.released == ["car"]


async def test_a_refund_with_unlimited_attempts_outlasts_an_outage_and_its_operator(shop):
    shop.is_down = True
    for _ in range(2):
        await shop.package.cancel(shop.store, 1)
        assert await shop.work(hours=12) is None
        assert not await revive(shop.store, shop.package.id(1))
        assert not await shop.store.workflows(state="failed")
    shop.is_down = False
    assert await shop.work(hours=2) == Finished(False)
    assert shop.released == ["car"]
