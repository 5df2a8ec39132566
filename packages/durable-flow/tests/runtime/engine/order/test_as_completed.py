"""`asyncio.as_completed` has one order on every pass, or is refused."""

import asyncio
from datetime import timedelta
from types import ModuleType

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_core import Cancelled, Failed, Finished
from durable_flow.runtime import Worker, cancel, result, revive, start
from durable_flow.runtime.run import register_framework

DAY = timedelta(days=1)
ORDER = "order/1"
HOTELS = list(range(30))


class Trip:
    def __init__(self):
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock)
        self.searched = []

    async def look(self, hotel: int) -> int:
        self.searched.append(hotel)
        return hotel

    async def search(self, run, hotel):
        return await run.step(f"search {hotel}", self.look, hotel)

    async def work(self, function, days=3):
        await start(self.store, ORDER)
        for _ in range(days):
            await Worker(self.store).settle({"order": function})
            self.clock.advance(DAY)
        return await result(self.store, ORDER)

    async def of_coroutines(self, run, collect=list):
        return sorted(await read(collect(self.search(run, hotel) for hotel in HOTELS)))

    async def of_tasks(self, run):
        return sorted(await read([asyncio.create_task(self.search(run, one)) for one in HOTELS]))


@pytest.fixture
def trip():
    return Trip()


async def read(awaitables):
    return [await one for one in asyncio.as_completed(awaitables)]


def is_refused(ended):
    is_failed = isinstance(ended, Failed) and not ended.cancelled
    return is_failed and f"asyncio.as_completed in read ({__file__}:" in ended.reason


@pytest.mark.parametrize("collect", [list, set, reversed])
async def test_tasks_that_have_ended_come_in_the_order_of_their_creation(trip, collect, caplog):
    """RUN-AS-COMPLETED"""

    async def order(run):
        late = asyncio.create_task(run.sleep("late", 2 * DAY))
        tasks = [asyncio.create_task(trip.search(run, hotel)) for hotel in HOTELS]
        await run.sleep("think", DAY)
        return await read(collect([late, *tasks]))

    assert await trip.work(order) == Finished([*HOTELS, None])
    assert not caplog.messages


async def test_an_async_for_has_that_order_too(trip):
    async def order(run):
        tasks = [asyncio.create_task(trip.search(run, hotel)) for hotel in HOTELS]
        await run.sleep("think", DAY)
        return [task.result() async for task in asyncio.as_completed(tasks)]

    assert await trip.work(order) == Finished(HOTELS)


@pytest.mark.parametrize("collect", [list, set])
async def test_other_futures_that_have_ended_need_a_list(trip, collect):
    """RUN-AS-COMPLETED, RUN-AS-COMPLETED-REFUSED"""

    async def order(run):
        shields = [asyncio.shield(trip.search(run, hotel)) for hotel in HOTELS]
        await run.sleep("think", DAY)
        return await read(collect(shields))

    ended = await trip.work(order, days=30)
    assert ended == Finished(HOTELS) if collect is list else is_refused(ended)


async def test_twin_futures_that_end_later_come_as_they_end(trip):
    async def order(run):
        futures = [asyncio.Future() for _ in HOTELS]
        reading = asyncio.create_task(read(futures))
        await run.sleep("think", DAY)
        for hotel in reversed(HOTELS):
            futures[hotel].set_result(hotel)
        return await reading

    assert await trip.work(order) == Finished(HOTELS[::-1])


async def test_a_crash_keeps_the_winner(trip):
    async def order(run):
        tasks = [asyncio.create_task(trip.search(run, hotel)) for hotel in range(3)]
        await asyncio.wait(tasks)
        return await run.step("book", trip.look, (await read(tasks))[0])

    assert (await crash_everywhere(order)).value == 0


@pytest.mark.parametrize("collect", [list, iter])
async def test_coroutines_are_refused_before_any_step_runs(trip, collect):
    """RUN-AS-COMPLETED-REFUSED: no handler gets that, and a retry with tasks goes on."""

    async def order(run):
        try:
            await trip.of_coroutines(run, collect)
        except Exception:
            await trip.search(run, -1)

    assert is_refused(await trip.work(order, days=30))
    assert trip.searched == []
    await revive(trip.store, ORDER)
    assert await trip.work(trip.of_tasks) == Finished(HOTELS)


async def test_a_refusal_in_a_cleanup_leaves_the_workflow_failed(trip):
    async def order(run):
        try:
            await run.awaiting("paid", bool)
        except Cancelled:
            await trip.of_coroutines(run)
            raise

    await trip.work(order)
    await cancel(trip.store, ORDER)
    assert is_refused(await trip.work(order, days=30))


async def test_a_refused_workflow_that_is_cancelled_cleans_up(trip):
    async def order(run):
        try:
            await trip.of_coroutines(run)
        except Cancelled:
            await trip.search(run, -1)
            raise

    assert is_refused(await trip.work(order, days=30))
    await cancel(trip.store, ORDER)
    assert (await trip.work(order)).cancelled
    assert trip.searched == [-1]


async def test_twin_calls_of_the_run_one_coroutine_and_a_step_are_not_refused(trip, caplog):
    async def in_a_step() -> list[int]:
        return sorted(await read([trip.look(3), trip.look(4)]))

    async def order(run):
        calls = await read([run.step(f"call {hotel}", trip.look, hotel) for hotel in (0, 1)])
        one = await read([trip.search(run, 2)])
        return [*sorted(calls), *one, *await run.step("all", in_a_step)]

    assert await trip.work(order) == Finished([0, 1, 2, 3, 4])
    assert not caplog.messages


async def test_twin_a_framework_is_not_refused(trip, monkeypatch):
    monkeypatch.setitem(globals(), "__name__", "a_batcher")  # a registration lasts for good
    register_framework(ModuleType("a_batcher"))
    assert await trip.work(trip.of_coroutines) == Finished(HOTELS)
