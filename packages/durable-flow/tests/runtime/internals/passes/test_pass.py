"""What a pass keeps and reports of its branches and steps."""

import asyncio

from orders import Orders

from durable_core import Completed
from durable_flow.runtime import Run
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.pass_warnings import log_outside_cancellation
from durable_flow.runtime._steps.calling import calling_step


async def test_the_path_of_a_branch_stays_short_in_a_chain_of_tasks():
    async def poll(left):
        return await asyncio.create_task(poll(left - 1)) if left else branch.get().path

    async def order(run: Run):
        return await poll(100)

    assert len((await Orders().run(order)).value) < 300


async def test_a_chain_of_tasks_keeps_no_places_of_ended_ones():
    async def poll(left, depth):
        if left:
            tasks.append(asyncio.create_task(poll(left - 1, depth)))
            return
        place, places = branch.get(), 0
        while place := place.creator:
            places += 1
        depth.set_result(places)

    async def order(run: Run):
        await poll(100, depth := asyncio.Future())
        return await depth

    tasks = []
    assert (await Orders().run(order)).value <= 3


async def test_without_a_worker_a_step_keeps_no_error_for_the_log(probe):
    async def catch() -> str:
        calling_step("catch").keep_bound(KeyError())
        return "went on"

    assert await probe.advance(lambda run: run.step("catch", catch)) == Completed("went on")


def test_a_cancellation_from_outside_is_logged_once_for_each_function_and_call(caplog):
    """RUN-ORDER-TIMER"""
    for workflow, key in ("order/1", "quote"), ("order/2", "quote"), ("order/3", "ship"):
        log_outside_cancellation(workflow, key)
    assert [message.partition(":")[0] for message in caplog.messages] == ["order/1", "order/3"]
