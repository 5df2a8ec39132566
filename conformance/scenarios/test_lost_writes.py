"""A real server loses the latest records of a workflow, while its worker goes on."""

import asyncio
from datetime import timedelta

import pytest

from conformance.scenarios.place import Place
from durable_core import Failed, Finished
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    WorkflowCache,
    cancel,
    result,
    send,
    start,
    status,
)
from durable_flow.runtime.events import WritesLost

pytestmark = pytest.mark.slow

ORDER = "order/1"
PATIENCE = timedelta(seconds=30)


@pytest.fixture(params=["postgres", "redis"])
def place(request, started, tmp_path):
    return Place.fresh(*started.given(request.param), tmp_path).leased(timedelta(seconds=3))


class Shop:
    """The step "fail over" loses the record before it, the first time that it runs."""

    def __init__(self, place, store):
        self.place, self.store = place, store
        self.done, self.losses = [], []

    async def do(self, what: str) -> None:
        self.done.append(what)
        if what == "fail over" and self.done.count(what) == 1:
            await self.lose(1)

    def step(self, run, what):
        return run.step(what, self.do, what)

    async def lose(self, count):
        await self.place.harness.lose_records(self.place.at, ORDER, count)

    def observe(self, event):
        if isinstance(event, WritesLost):
            self.losses.append(event.workflow)

    def working(self, function, **options):
        return Worker(self.store, observer=self.observe, **options).running({"order": function})

    async def run(self, function):
        await start(self.store, ORDER, 0)
        async with self.working(function):
            return await result(self.store, ORDER, wait=PATIENCE)

    async def length(self):
        return len(await self.store.checkpointer.history(ORDER))

    async def add(self, cents):
        """Sends a message, and waits until the workflow has read it and waits again."""
        key = (await self.store.deliver(ORDER, cents)).key
        async with asyncio.timeout(PATIENCE.total_seconds()):
            while True:
                found = await status(self.store, ORDER)
                if found.state == "waiting" and f"after {key}" in (
                    one.key for one in found.waiting
                ):
                    return
                await asyncio.sleep(0.01)


@pytest.fixture
def shop(place, durable):
    return Shop(place, durable)


async def test_a_lost_step_runs_again_before_those_that_follow_it(shop):
    async def order(run: Run):
        for what in ("check", "reserve", "fail over", "ship"):
            await shop.step(run, what)

    assert await shop.run(order) == Finished(None)
    assert shop.done == ["check", "reserve", "fail over", "reserve", "fail over", "ship"]
    assert shop.losses == [ORDER]


@pytest.mark.parametrize("end", ["return", "again", "wait", "transact"])
async def test_nothing_builds_on_a_lost_step(shop, end):
    async def order(run: Run):
        if await run.input(int):
            return None
        await shop.step(run, "reserve")
        await shop.do("fail over")
        if end == "wait":
            await run.sleep("pause", timedelta(seconds=0.1))
        elif end == "transact":
            await run.transact("book", shop.place.effects.add("booked", 1), int)
        return Again(1) if end == "again" else None

    assert await shop.run(order) == Finished(None)
    assert shop.done.count("reserve") == 2
    assert shop.losses == [ORDER]
    assert await shop.place.effects.applied("booked") == (end == "transact")


async def test_a_cancellation_after_the_loss_reaches_a_long_step(shop):
    async def export() -> None:
        await shop.do("fail over")
        await cancel(shop.store, ORDER, "enough")
        await asyncio.Event().wait()

    async def order(run: Run):
        await shop.step(run, "reserve")
        await run.step("export", export, cancellable=True)

    ended = await shop.run(order)
    assert isinstance(ended, Failed)
    assert ended.cancelled


@pytest.mark.parametrize("padding", [0, 100_000], ids=["comes with the turn", "is loaded"])
async def test_a_cached_workflow_counts_the_message_that_replaced_a_lost_one(shop, padding):
    replays = []

    async def tab(run: Run) -> int:
        replays.append(run.workflow)
        total, last = 0, None
        while True:
            for message in await run.receive(f"after {last}", int, after=last):
                if message.value == 0:
                    return total
                total, last = total + message.value, message.key

    await start(shop.store, ORDER, "x" * padding)
    async with shop.working(tab, cache=WorkflowCache(min_records=0)):
        await shop.add(1)
        await shop.add(2)
        before = await shop.length()
        await shop.add(100)
        assert replays == [ORDER]
        await shop.lose(await shop.length() - before)
        await shop.add(7)
        await send(shop.store, ORDER, 0)
        assert await result(shop.store, ORDER, wait=PATIENCE) == Finished(10)
    assert shop.losses == [ORDER]


class Tab:
    """Is cached, and too long to come with its turn. The second message drops its child."""

    replays = 0

    async def order(self, run: Run) -> int:
        self.replays += 1
        for number in range(70):
            await run.now(f"padding {number}")
        search = asyncio.create_task(
            run.child("search", "search/1", returns=int, cancellable=True, queue="unserved")
        )
        total, last = 0, None
        for number in range(3):
            (message,) = await run.receive(f"after {last}", int, after=last, limit=1)
            total, last = total + message.value, message.key
            if number == 1:
                search.cancel()
        return total


async def test_a_cached_workflow_whose_turn_ends_with_a_crossing_is_not_replayed(shop):
    tab = Tab()
    await start(shop.store, ORDER, "x" * 100_000)
    async with shop.working(tab.order, cache=WorkflowCache(min_records=0)):
        await shop.add(1)
        await shop.add(2)
        await send(shop.store, ORDER, 4)
        assert await result(shop.store, ORDER, wait=PATIENCE) == Finished(7)
    assert (tab.replays, shop.losses) == (1, [])


async def test_a_cached_workflow_notices_a_loss_although_a_later_pass_has_crossed(shop, place):
    """The stamp of the later pass is higher, and says nothing of the lost message."""
    tab, is_full, may_go_on = Tab(), asyncio.Event(), asyncio.Event()

    async def fill_the_worker() -> None:
        is_full.set()
        await may_go_on.wait()

    async def export(run: Run):
        await run.step("export", fill_the_worker)

    functions = {"order": tab.order, "export": export}
    caching = Worker(shop.store, limit=1, cache=WorkflowCache(min_records=0))
    await start(shop.store, ORDER, "x" * 100_000)
    async with caching.running(functions), place.open() as other:
        await shop.add(1)
        before = await shop.length()
        await shop.add(100)
        await start(shop.store, "export/1")
        await asyncio.wait_for(is_full.wait(), PATIENCE.total_seconds())
        await shop.lose(await shop.length() - before)
        await send(other, ORDER, 2)
        await Worker(other, cache=None).settle(functions)
        may_go_on.set()
        await send(other, ORDER, 4)
        assert await result(shop.store, ORDER, wait=PATIENCE) == Finished(7)
