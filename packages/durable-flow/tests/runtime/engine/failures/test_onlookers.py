"""A step in the background is retried, although somebody else's callback reads its exception."""

import asyncio
from contextlib import suppress
from types import FunctionType

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, Orders
from wrapping import read_exception, report_failures

from durable_core import Finished
from durable_flow.runtime import Run


def read_result(future):
    with suppress(BaseException):
        future.result()


def as_instrumentation(function):
    """Returns a function as if OpenTelemetry's instrumentation of asyncio had defined it."""
    namespace = {**globals(), "__name__": "opentelemetry.instrumentation.asyncio"}
    return FunctionType(function.__code__, namespace)


async def behind_a_shield(work):
    task = asyncio.create_task(work)
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.shield(task), 0.001)
    return task


async def behind_a_shielded_gather(work):
    gathered = asyncio.gather(work)
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.shield(gathered), 0.001)
    return gathered


async def in_a_task(work):
    return asyncio.create_task(work)


async def in_a_task_of_a_task(work):
    async def outer():
        await asyncio.create_task(work)

    return asyncio.create_task(outer())


def in_a_traced_gather(read):
    async def begin(work):
        gathered = asyncio.gather(work)
        gathered.add_done_callback(as_instrumentation(read))
        return gathered

    return begin


async def assert_retried(policy, begin):
    shop = Orders(policy)
    packing, tried = asyncio.Event(), asyncio.Event()

    async def invoice() -> str:
        await packing.wait()
        tried.set()
        return shop.apply("invoice")

    async def pack() -> None:
        packing.set()
        await tried.wait()
        await asyncio.sleep(0.01)

    async def order(run: Run):
        invoicing = await begin(run.step("invoice", invoice))
        await run.step("pack", pack)
        await run.sleep("pickup", 2 * HOUR)
        await invoicing

    assert await shop.run(order, invoice=1) == Finished(None)
    assert shop.tried["invoice"] == 2


@in_turn(
    pytest.mark.parametrize(
        "begin",
        [
            behind_a_shield,
            behind_a_shielded_gather,
            in_a_traced_gather(read_exception),
            in_a_traced_gather(read_result),
        ],
    ),
    POLICIES,
)
async def test_that_of_a_shield_or_of_a_tool(policy, begin, caplog):
    """RUN-LOOP-ONLOOKER"""
    await assert_retried(policy, begin)
    assert "shielded future" not in caplog.text


def report_eagerly(loop, coroutine, **options):
    return report_failures(loop, coroutine, **{**options, "eager_start": True})


@pytest.mark.parametrize(
    "factory",
    [
        report_failures,
        report_eagerly,
    ],
)
@in_turn(
    pytest.mark.parametrize("begin", [in_a_task, in_a_task_of_a_task, behind_a_shield]), POLICIES
)
async def test_that_of_a_task_factory(policy, factory, begin):
    """RUN-LOOP-ONLOOKER"""
    asyncio.get_running_loop().set_task_factory(factory)
    await assert_retried(policy, begin)


async def test_the_callback_of_a_task_factory_still_gets_the_exception(policy):
    """RUN-LOOP-ONLOOKER"""
    seen = []

    def factory(loop, coroutine, **options):
        task = asyncio.Task(coroutine, loop=loop, **options)
        task.add_done_callback(lambda _: task.cancelled() or seen.append(task.exception()))
        return task

    asyncio.get_running_loop().set_task_factory(factory)
    await assert_retried(policy, in_a_task)
    assert ConnectionError in map(type, seen)


async def test_a_callback_of_the_workflow_catches_the_exception(policy):
    """RUN-CAUGHT: the workflow acts on it, so the step is not run again."""
    shop = Orders(policy)

    async def order(run: Run):
        errors = asyncio.Queue()
        shipping = asyncio.create_task(shop.step(run, "ship"))
        shipping.add_done_callback(lambda task: errors.put_nowait(task.exception()))
        if await errors.get():
            await shop.step(run, "refund")

    asyncio.get_running_loop().set_task_factory(report_failures)
    assert await shop.run(order, ship=1) == Finished(None)
    assert (shop.done, shop.tried["ship"]) == (["refund"], 1)
