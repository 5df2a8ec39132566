"""A plain workflow function beside a task that its async part has left behind."""

import asyncio
import time

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Worker
from durable_core.execution.replay_check import replay
from durable_flow import workflow
from durable_flow.blocking import BlockingRun


async def nothing() -> None:
    pass


async def after_a_turn(run):
    await asyncio.sleep(0)
    await asyncio.sleep(0)


async def after_a_timer(run):
    await asyncio.sleep(0.001)


async def after_a_step(run):
    await run.step("background", nothing)


@pytest.mark.parametrize("wait", [after_a_turn, after_a_timer, after_a_step])
async def test_the_task_does_not_run_while_the_thread_does(wait):
    """RUN-THREAD-TURN: or their order would depend on the thread's speed, also on replay."""

    async def background(run, path):
        await wait(run)
        path.append("task")

    async def leave_behind(run, path):
        task = asyncio.create_task(background(run, path))
        await asyncio.sleep(0)
        return task

    async def join(run, task):
        await task

    @workflow
    def order(run: BlockingRun) -> list[str]:
        path = []
        task = run.call(leave_behind, path)
        time.sleep(0.05)
        path.append("thread")
        run.call(join, task)
        return path

    async with MemoryDurable() as store:
        await order.start(store, 1)
        await Worker(store).settle(order)
        assert await order.result(store, 1) == Finished(["thread", "task"])
        assert await replay(store, "order/1", order)
