"""A plain workflow function beside a task that its async part has left behind."""

import asyncio
import threading
import time

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Worker
from durable_flow.runtime.execution.replay_check import replay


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


async def test_a_sibling_waits_for_the_thread_to_unwind_also_at_a_shutdown(monkeypatch):
    """RUN-THREAD-TURN: "mail" gets the lock as "ship" raises, and waits for the error's fate."""
    monkeypatch.setattr("durable_flow.workflows._workflow_thread._UNWINDING", 3600)
    loop = asyncio.get_running_loop()
    is_unwinding, may_end = asyncio.Event(), threading.Event()
    outages, branches = [ConnectionError()], {}

    async def ship() -> None:
        if outages:
            raise outages.pop()

    async def one_at_a_time(run):
        lock = asyncio.Lock()

        async def one(name, function):
            branches[name] = asyncio.current_task()
            async with lock:
                await asyncio.sleep(0)  # so `gather` has seen the error before "mail" is called
                await run.step(name, function)

        await asyncio.gather(one("ship", ship), one("mail", nothing))

    @workflow
    def order(run: BlockingRun) -> None:
        try:
            run.call(one_at_a_time)
        finally:
            loop.call_soon_threadsafe(is_unwinding.set)
            may_end.wait()

    async with MemoryDurable() as store:
        await order.start(store, 1)
        settling = asyncio.create_task(Worker(store).settle(order))
        await is_unwinding.wait()
        settling.cancel()
        for _ in range(20):  # rounds of the event loop, in which "mail" may decide
            await asyncio.sleep(0)
        has_ended_early = branches["mail"].done()
        may_end.set()
        await asyncio.wait([settling])
        assert not has_ended_early
        await Worker(store).settle(order)
        assert await order.result(store, 1) == Finished(None)
