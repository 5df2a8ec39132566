"""`start` runs a workflow whose input was supplied by hand, on every store.

Clauses: [STA-ONCE]
"""

import asyncio
from contextlib import nullcontext
from datetime import timedelta

import pytest

import durable_flow
from conformance.scenarios.rotation import in_memory_and_on
from durable_core.contract import Start
from durable_flow import BlockingClient, Finished, OtherInput, Run, Worker, workflow
from durable_flow.runtime import start_many, status

W = "order/1"
HOUR = timedelta(hours=1)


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
    with nullcontext() if item == "book" else pytest.raises(OtherInput):
        await order.start(durable, 1, item)
    await Worker(durable).settle([order])
    assert await durable.result(W) == Finished("book")


async def test_start_many_runs_an_input_that_was_supplied_after_a_delete(durable):
    await order.start(durable, 1, "pen")
    (turn,) = await durable.begin(HOUR, HOUR)
    await durable.pause(turn, None)
    await durable.delete(W)
    await durable.checkpointer.supply(W, "input", "book")
    await start_many(durable, {W: "book", "order/2": "pen"})
    await Worker(durable).settle([order])
    assert await durable.result(W) == Finished("book")


async def test_it_is_woken_in_the_queue_of_the_start(durable):
    await durable.checkpointer.supply(W, "input", "book")
    await durable.start_many([Start(W, "book", queue="other")])
    await durable.start_many([Start(W, "book")])
    listed = await status(durable, W)
    assert (listed.state, listed.other_queue) == ("due", "other")
    assert not await durable.begin(timedelta(0), HOUR)


@pytest.mark.parametrize(
    "option", [{"delay": HOUR}, {"ahead": HOUR}, {"tags": {"a": "b"}}, {"note": 1}], ids=min
)
@in_memory_and_on("sqlite")
async def test_twin_it_does_not_run_without_the_options_of_a_start(durable, option):
    await durable.checkpointer.supply(W, "input", "book")
    await durable.start_many([Start(W, "book", **option)])
    assert (await status(durable, W)).state == "waiting"


@pytest.mark.parametrize("state", ["waiting", "sleeping"])
async def test_twin_a_repeat_wakes_nothing_during_or_after_a_pass(durable, state):
    await order.start(durable, 1, "book")
    (turn,) = await durable.begin(HOUR, HOUR)
    await order.start(durable, 1, "book")
    await durable.pause(turn, await durable.scheduler.now() + HOUR if state == "sleeping" else None)
    await order.start(durable, 1, "book")
    assert (await status(durable, W)).state == state


async def test_twin_a_repeat_does_not_wake_a_finished_workflow(durable):
    await order.start(durable, 1, "book")
    await Worker(durable).settle([order])
    await order.start(durable, 1, "book")
    assert await durable.scheduler.next_delivery(timedelta(0)) is None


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
