"""The sagas of the manual avoid the known limitations that name them as their remedy."""

import pytest

from durable_conformance.testing import simulate
from durable_core import Finished, GiveUp
from durable_flow import Run, Saga, workflow
from durable_flow.runtime import cancel, delete, revive
from examples.tests.pages import Page, settled


class Shop:
    def __init__(self, store, clock):
        self.store, self.clock = store, clock
        self.page = Page("parallel").add_file("refunds_by_hand.py")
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


@pytest.mark.slow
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


@pytest.mark.parametrize("end", ["sold out", "late", "cancel", cancel, delete])
async def test_a_tour_is_undone_once_however_it_ends(durable, clock, end):
    page, reserved, released = Page("sagas"), set(), []
    tour = page["tour"]
    workflows = [tour, page["booking"]]

    async def reserve(key: str) -> None:
        reserved.add(key)
        if end == "sold out":
            raise page["Declined"]
        if callable(end):
            raise ConnectionError("the agency is down")

    async def release(key: str) -> None:
        released.append(key)

    page.update(reserve=reserve, release=release)
    await tour.start(durable, 1, ["boat"])
    await settled(durable, clock, workflows)
    if callable(end):
        [child] = await durable.workflows(prefix="booking/")
        await end(durable, child.workflow)
    elif end == "late":
        clock.advance(page["timedelta"](days=2))
    elif end == "cancel":
        await tour.cancel(durable, 1)
    await settled(durable, clock, workflows)
    ended = await tour.result(durable, 1)
    assert ended.cancelled if end == "cancel" else ended.value.startswith("undone: ")
    assert released == list(reserved) != []


async def test_runs_in_flight_keep_their_own_refund(durable, clock):
    page = Page("sagas").add_file("refunds_by_hand.py")
    purchase, refund = page["purchase"], page["refund"]

    async def hang_up(key: str) -> None:
        raise ConnectionError("the service is down")

    async def refuse(key: str) -> None:
        raise page["Declined"]

    page.update(ship=refuse, refund=hang_up)
    await purchase.start(durable, 1)
    await settled(durable, clock, workflow(name="purchase")(page["purchase_by_hand"]))
    page.update(refund=refund)
    await purchase.start(durable, 2)
    await settled(durable, clock, purchase)
    for key, step in (1, "refund"), (2, "undo: refund"):
        assert await purchase.result(durable, key) == Finished(False)
        records = await durable.checkpointer.load(purchase.id(key))
        assert records.keys() & {"refund", "undo: refund"} == {step}


@pytest.mark.parametrize("has_last_line", [False, True])
async def test_without_finish_the_last_step_is_the_point_of_no_return(has_last_line):
    undone, after_cancels = [], []

    async def apply() -> None: ...

    async def revert() -> None:
        undone.append("apply")

    @workflow
    async def change(run: Run) -> None:
        async with Saga(run) as saga:
            saga.undo("revert", revert)
            await run.step("apply", apply)
            if has_last_line:
                await run.now("end")

    async def scenario(sim):
        undone.clear()
        await change.start(sim.store, 1)
        await sim.run(until=change.id(1))
        if sim.cancelled:
            after_cancels.append(bool(undone))

    await simulate(scenario, [change], skip=["crash", "lost reply", "outage"])
    assert set(after_cancels) == {has_last_line}
