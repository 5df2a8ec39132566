"""A task group stops its tasks in the same order on every pass."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import anyio
import pytest
from workbench import Workbench

from durable_core import Finished
from durable_flow.runtime import start

HOUR = timedelta(hours=1)
CARRIERS = list(range(20))


class OwnGroup(asyncio.TaskGroup):
    def create_task(self, coro, **options):
        return super().create_task(coro, **options)


class Tender:
    """One pass of a workflow whose branches wait at a semaphore, and note that they are stopped."""

    def __init__(self, run):
        self.run = run
        self.line = asyncio.Semaphore(1)
        self.dropped = []

    async def ask(self, carrier):
        try:
            async with self.line:
                await self.run.awaiting(f"quote {carrier}", int)
        finally:
            self.dropped.append(carrier)

    def ask_all(self, group, carriers=CARRIERS):
        for carrier in carriers:
            group.create_task(self.ask(carrier))

    async def cancelled(self, kind=asyncio.TaskGroup):
        async with kind() as group:
            self.ask_all(group)
            await self.run.sleep("time is up", HOUR)
            group.cancel()

    async def subclass(self):
        await self.cancelled(OwnGroup)

    async def failing(self):
        async def fail():
            await self.run.sleep("time is up", HOUR)
            raise LookupError

        with suppress(LookupError):
            async with asyncio.TaskGroup() as group:
                self.ask_all(group)
                group.create_task(fail())

    async def timed_out(self):
        with suppress(TimeoutError):
            async with asyncio.timeout(HOUR.total_seconds()), asyncio.TaskGroup() as group:
                self.ask_all(group)

    async def nested(self):
        async def ask_some(carriers):
            async with asyncio.TaskGroup() as inner:
                self.ask_all(inner, carriers)

        async with asyncio.TaskGroup() as group:
            for first in CARRIERS[::4]:
                group.create_task(ask_some(CARRIERS[first : first + 4]))
            await self.run.sleep("time is up", HOUR)
            group.cancel()

    async def of_anyio(self):
        async with anyio.create_task_group() as group:
            for carrier in CARRIERS:
                group.start_soon(self.ask, carrier)
            await self.run.sleep("time is up", HOUR)
            group.cancel_scope.cancel()


async def orders_of_passes(shape):
    """Returns the order in which the branches have ended, for each pass that got past the group."""
    orders = []

    async def tender(run):
        one = Tender(run)
        await shape(one)
        orders.append(one.dropped)
        for number in range(3):
            await run.sleep(f"pause {number}", HOUR)

    bench = Workbench()
    await start(bench.store, "tender/1")
    await bench.settle_rounds([tender], 6, 2 * HOUR, cache=None)
    assert await bench.result("tender/1") == Finished(None)
    return orders


SHAPES = [Tender.cancelled, Tender.subclass, Tender.failing, Tender.timed_out, Tender.nested]


def check(orders):
    assert len(orders) >= 4
    assert orders == [orders[0]] * len(orders)
    assert [carrier for carrier in orders[0] if carrier] == CARRIERS[1:]  # the first is in a call


@pytest.mark.parametrize("shape", [*SHAPES, Tender.of_anyio])
async def test_a_group_stops_its_tasks_in_the_order_of_their_creation(shape):
    """RUN-GROUP-ORDER"""
    check(await orders_of_passes(shape))


@pytest.mark.parametrize("shape", SHAPES)
def test_it_does_so_with_eager_tasks(shape):
    async def main():
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        return await orders_of_passes(shape)

    check(asyncio.run(main()))


@pytest.mark.parametrize("shape", SHAPES)
def test_it_does_so_on_uvloop(shape):
    uvloop = pytest.importorskip("uvloop", reason="it has no build for Windows")
    check(uvloop.run(orders_of_passes(shape)))
