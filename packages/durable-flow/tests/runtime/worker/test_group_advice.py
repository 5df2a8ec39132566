"""What the log says when a `GiveUp` in an exception group has passed `except StepFailed`."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import Failed, Finished, GiveUp, Retry, StepFailed
from durable_core.history._retries import read_caught
from durable_flow.runtime import Run, revive, start
from durable_flow.runtime.execution.transactional import TransactionalStep
from durable_flow.runtime.history import attempt_key

RETRY = Retry()
MINUTE = timedelta(minutes=1)
SENTENCE = (
    "raised GiveUp in an exception group, which is not a StepFailed, so `except StepFailed` does "
    "not catch it: to handle it there, add GiveUp to the step's failures="
)


async def bare(*_items) -> None:
    raise GiveUp("no such address")


async def grouped(*_items) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(bare())


async def nested() -> None:
    async with asyncio.TaskGroup():
        await grouped()


async def nothing() -> None: ...


class InTransaction(TransactionalStep):
    async def __call__(self) -> None: ...

    async def attempt(self, recorder, args, kwargs, /):
        await recorder.record(object(), grouped)


def order(function, **options):
    async def body(run: Run) -> str:
        try:
            await run.step("ship", function, retry=RETRY, **options)
        except StepFailed:
            return "refunded"
        return "shipped"

    return body


async def in_parallel(run: Run) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(run.step("mail", nothing))
        group.create_task(run.step("ship", grouped, retry=RETRY))


async def in_each(run: Run) -> None:
    await run.each("ship", grouped, [1, 2], retry=RETRY)


def with_cleanup(function):
    async def body(run: Run) -> None:
        try:
            await run.step("ship", function, retry=RETRY)
        finally:
            await run.step("release", nothing)

    return body


async def with_own_reason(run: Run) -> None:
    try:
        await run.step("ship", grouped, retry=RETRY)
    except Exception as error:
        raise GiveUp("not shipped") from error


async def settled(body):
    bench = Workbench()
    await start(bench.store, "order/1")
    await bench.settle_rounds(body, 2, MINUTE)
    return bench


@pytest.mark.parametrize(
    ("body", "step"),
    [
        (order(grouped), "ship"),
        (order(nested), "ship"),
        (order(InTransaction(grouped)), "ship"),
        (in_parallel, "ship"),
        (in_each, "ship 0"),
        (with_cleanup(grouped), "ship"),
        (with_own_reason, "ship"),
    ],
)
async def test_the_log_says_that_a_give_up_in_a_group_is_no_step_failed(body, step, caplog):
    """RUN-STEP-GROUP-LOG"""
    await settled(body)
    (failure,) = [one for one in caplog.records if SENTENCE in one.getMessage()]
    assert failure.levelname == "ERROR"
    assert f"step {step!r} {SENTENCE}" in failure.getMessage()
    assert failure.getMessage().endswith(("durable retry order/1", "durable show order/1"))


async def test_the_advice_lets_a_retry_reach_the_except_block():
    bench = await settled(order(grouped))
    assert await bench.result("order/1") == Failed("no such address")
    await revive(bench.store, "order/1")
    await bench.settle(order(grouped, failures=(GiveUp,)))
    assert await bench.result("order/1") == Finished("refunded")


async def test_the_record_of_the_exception_has_nothing_of_the_group():
    async def stored_exception(function):
        bench = await settled(with_cleanup(function))
        records = await bench.store.checkpointer.load("order/1")
        return read_caught(records[attempt_key("ship", 1)]).form

    assert await stored_exception(grouped) == await stored_exception(bare)


async def catching(run: Run) -> None:
    with suppress(GiveUp):
        await run.step("ship", grouped, retry=RETRY)


async def failing_later(run: Run) -> None:
    await catching(run)
    await run.step("mail", bare, retry=RETRY)


async def in_own_group(run: Run) -> None:
    async with asyncio.TaskGroup():
        await run.step("ship", bare, retry=RETRY)


async def declaring(run: Run) -> None:
    await run.step("ship", grouped, retry=RETRY, failures=(GiveUp,))


@pytest.mark.parametrize(
    ("body", "end"),
    [
        (order(bare), Failed),
        (catching, Finished),
        (failing_later, Failed),
        (in_own_group, Failed),
        (declaring, Failed),
    ],
)
async def test_twin_the_log_of_any_other_end_names_no_group(body, end, caplog):
    """RUN-STEP-GROUP-LOG"""
    bench = await settled(body)
    assert isinstance(await bench.result("order/1"), end)
    assert SENTENCE not in caplog.text
