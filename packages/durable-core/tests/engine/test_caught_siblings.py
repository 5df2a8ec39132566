"""A branch that gets its turn while a step's exception ends the workflow has not acted on it."""

import asyncio

import pytest
from orders import Orders

from durable_core import Finished, Run
from durable_flow import workflow
from durable_flow.blocking import BlockingRun


async def by_gather(*branches):
    return await asyncio.gather(*branches)


async def by_task_group(*branches):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(branch) for branch in branches]
    return [task.result() for task in tasks]


def one_at_a_time(shop, combine):
    """The second branch begins a few turns of the loop after the first has raised."""

    async def order(run: Run):
        slots = asyncio.Semaphore(1)

        async def ship():
            async with slots:
                return await shop.step(run, "ship")

        async def write():
            async with slots:
                return await asyncio.gather(shop.step(run, "letter"), shop.step(run, "invoice"))

        return await combine(ship(), write())

    return order


@pytest.mark.parametrize("combine", [by_gather, by_task_group])
async def test_the_next_branch_at_a_semaphore_does_not_prevent_the_retry(combine):
    """RUN-CAUGHT"""
    shop = Orders()
    ended = await shop.run(one_at_a_time(shop, combine), ship=1)
    assert ended == Finished(["ship", ["letter", "invoice"]])
    assert shop.done == ["ship", "letter", "invoice"]


async def test_nor_does_it_while_the_exception_passes_through_a_plain_function():
    """RUN-CAUGHT RUN-BLOCKING"""
    shop = Orders()

    @workflow
    def order(run: BlockingRun) -> object:
        return run.call(one_at_a_time(shop, by_gather))

    assert await shop.run(order, ship=1) == Finished(["ship", ["letter", "invoice"]])


async def test_a_sibling_that_goes_on_after_the_function_has_raised_does_not_prevent_the_retry():
    """RUN-CAUGHT: its step has raised in the same turn of the loop."""
    shop = Orders()

    async def order(run: Run):
        async def write():
            try:
                return await shop.step(run, "letter")
            except ConnectionError:
                return await shop.step(run, "mail")

        tasks = [asyncio.ensure_future(shop.step(run, "ship")), asyncio.create_task(write())]
        return len([await one for one in asyncio.as_completed(tasks)])

    assert await shop.run(order, ship=1, letter=1) == Finished(2)
