"""`start` runs a workflow whose input was supplied by hand, on every store.

Clauses: [RUN-START-SUPPLIED]
"""

import asyncio

import pytest

import durable_flow
from durable_flow import BlockingClient, Finished, Run, Worker, workflow

W = "order/1"


@workflow
async def order(run: Run, item: str) -> str:
    return item


@pytest.mark.parametrize("has_waited", [False, True])
@pytest.mark.parametrize("item", ["book", "pen"])
async def test_start_runs_the_supplied_input(durable, item, has_waited):
    if has_waited:
        await durable.scheduler.make_due(W)
        await Worker(durable).settle([order])
    await durable.checkpointer.supply(W, "input", "book")
    await order.start(durable, 1, item)
    await Worker(durable).settle([order])
    assert await durable.result(W) == Finished("book")


async def test_a_blocking_start_runs_the_supplied_input(tmp_path):
    url = f"sqlite:///{tmp_path / 'shop.db'}"

    def start():
        with BlockingClient(url) as client:
            client.start(W, "book")

    async with durable_flow.open(url) as store:
        await store.checkpointer.supply(W, "input", "book")
        await asyncio.to_thread(start)
        await Worker(store).settle([order])
        assert await store.result(W) == Finished("book")
