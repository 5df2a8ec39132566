"""`failures=` and `GiveUp` inside an exception group, at a point of no return."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import timedelta

import anyio
import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_flow import Run, Saga, Worker, workflow

EXPLANATION = "trip/1: 'book' is refused inside an exception group"


class Declined(Exception): ...


async def decline():
    raise Declined("no funds")


async def in_own_task():
    async with AsyncExitStack() as stack:  # as in the client of MCP
        for _ in range(2):
            await stack.enter_async_context(asyncio.TaskGroup())
        await decline()


async def in_other_task():
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.sleep(1))
        group.create_task(decline())


async def in_context_manager():
    @asynccontextmanager
    async def client():
        async with anyio.create_task_group():
            yield

    async with client():
        await decline()


async def awaiting_other_task():
    async with asyncio.TaskGroup() as group:
        await group.create_task(decline())


async def in_both_tasks():
    async with asyncio.TaskGroup() as group:
        group.create_task(decline())
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(1)
        await decline()


def raise_all(errors):
    raise ExceptionGroup("one of several", errors)


async def collected():
    errors = []
    try:
        await decline()
    except Declined as error:
        errors.append(error)
    raise_all(errors)


async def gathered():
    raise_all(await asyncio.gather(decline(), return_exceptions=True))


async def book(function, *, is_pivot=True):
    """Returns the numbers of attempts and of refunds, after up to three attempts."""
    calls = []

    async def attempt() -> None:
        calls.append("attempt")
        await function()

    async def refund() -> None:
        calls.append("refund")

    @workflow(name="trip")
    async def trip(run: Run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", refund)
            if not is_pivot:
                await saga.finish("pay", asyncio.sleep, 0, returns=object)
            await saga.finish("book", attempt, failures=(Declined,))

    store = MemoryDurable(clock=(clock := ManualClock()))
    await trip.start(store, 1)
    for _ in range(3):
        await Worker(store).settle([trip])
        clock.advance(timedelta(hours=1))
    return calls.count("attempt"), calls.count("refund")


@pytest.mark.parametrize("function", [in_own_task, in_context_manager])
async def test_a_refusal_that_a_client_has_wrapped_undoes_the_saga(function, caplog):
    """RUN-SAGA-GROUP"""
    assert await book(function) == (1, 1)
    assert EXPLANATION not in caplog.text


@pytest.mark.parametrize(
    "function", [in_other_task, awaiting_other_task, in_both_tasks, collected, gathered]
)
async def test_only_an_exception_of_its_own_task_refuses_a_pivot(function, caplog):
    """RUN-SAGA-GROUP: other work may have had its effect."""
    assert await book(function) == (3, 0)
    assert caplog.text.count(EXPLANATION) == 3


async def test_past_the_point_of_no_return_any_group_of_refusals_is_final():
    assert await book(in_other_task, is_pivot=False) == (1, 0)


async def test_twin_a_group_with_another_error_is_retried_without_that_warning(caplog):
    async def mixed():
        raise_all([Declined(), TimeoutError()])

    assert await book(mixed) == (3, 0)
    assert EXPLANATION not in caplog.text
