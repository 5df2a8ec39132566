"""The log of a workflow that fails because a step has raised `GiveUp` in an exception group."""

import asyncio
from datetime import timedelta

import pytest
from job_bench import Bench
from workbench import Workbench

from durable_core import Failed
from durable_flow import (
    BlockingRun,
    GiveUp,
    Refused,
    Retry,
    Run,
    Saga,
    entity,
    workflow,
)
from durable_flow.runtime import start

SENTENCE = "step 'ship' raised GiveUp in an exception group, which is not a StepFailed"
MINUTE = timedelta(minutes=1)


async def ship() -> None:
    async with asyncio.TaskGroup():
        raise GiveUp("no such address")


def ship_in_thread() -> None:
    asyncio.run(ship())


async def nothing() -> None: ...


@workflow(name="order", retry=Retry())
def blocking(run: BlockingRun) -> None:
    run.step("ship", ship_in_thread)


@workflow(name="order", retry=Retry())
def blocking_with_cleanup(run: BlockingRun) -> None:
    try:
        run.step("ship", ship_in_thread)
    finally:
        run.step("release", nothing)


@workflow(name="order", retry=Retry())
async def in_saga(run: Run) -> None:
    async with Saga(run) as saga:
        saga.undo("refund", nothing)
        await run.step("ship", ship)


async def end_of(function):
    bench = Workbench()
    await start(bench.store, "order/1")
    await bench.settle_rounds([function], 2, MINUTE)
    return await bench.result("order/1")


@pytest.mark.parametrize("function", [blocking, blocking_with_cleanup, in_saga])
async def test_the_log_explains_the_failure(function, caplog):
    """RUN-STEP-GROUP-LOG"""
    assert isinstance(await end_of(function), Failed)
    assert caplog.text.count(SENTENCE) == 1


async def test_twin_a_point_of_no_return_raises_step_failed(caplog):
    @workflow(name="order")
    async def order(run: Run) -> None:
        async with Saga(run) as saga:
            await saga.finish("ship", ship)

    assert isinstance(await end_of(order), Failed)
    assert "no such address" in caplog.messages[-1]
    assert "exception group" not in caplog.text


def test_twin_a_job_and_its_handler_have_no_except_block(caplog):
    """RUN-STEP-GROUP-LOG"""

    async def report() -> None:
        await ship()

    bench = Bench()
    shipping = bench.declare(ship, on_failure=report)
    shipping.delay()
    bench.settle(shipping)
    assert sum("no such address" in line for line in caplog.messages) == 2
    assert "exception group" not in caplog.text


async def test_twin_an_entity_refuses_its_message(caplog):
    @entity
    async def parcel(run: Run, message: str) -> None:
        await run.step("ship", ship, retry=Retry())

    bench = Workbench()
    await parcel.send(bench.store, 1, "ship", once=1)
    await bench.settle([parcel])
    with pytest.raises(Refused, match="no such address"):
        await parcel.ask(bench.store, 1, "ship", once=1)
    assert "exception group" not in caplog.text
