"""`failures=` and `GiveUp` inside an exception group."""

import asyncio
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import Failed, Finished, GiveUp, Retry, StepFailed
from durable_core.errors import OutcomeUnknown
from durable_flow.runtime import Run, start

THRICE = Retry(attempts=3)


class Declined(Exception): ...


class Expired(Declined): ...


async def decline():
    raise Declined("no funds")


async def in_own_task():
    async with asyncio.TaskGroup(), asyncio.TaskGroup():
        await decline()


async def in_other_task():
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.Event().wait())
        group.create_task(decline())


async def at_the_timeout():
    try:
        await asyncio.Event().wait()
    except asyncio.CancelledError:
        raise ExceptionGroup("late", [Declined()]) from None


def raising(*errors):
    async def function():
        raise BaseExceptionGroup("several", errors)

    return function


async def outcome_of(function, **options):
    """Returns the end of a workflow of one step, and the number of attempts."""
    attempts = []

    async def counted() -> None:
        attempts.append(1)
        await function()

    async def pay(run: Run) -> str:
        try:
            await run.step("pay", counted, **{"failures": (Declined,), "retry": THRICE, **options})
        except StepFailed as failed:
            return failed.kind
        except (ExceptionGroup, OutcomeUnknown) as error:
            return f"caught {type(error).__name__}"
        return "paid"

    bench = Workbench()
    await start(bench.store, "pay/1")
    await bench.settle_rounds(pay, 3, timedelta(hours=1))
    return await bench.result("pay/1"), len(attempts)


@pytest.mark.parametrize(
    ("function", "end"),
    [
        (in_own_task, Finished("Declined")),
        (in_other_task, Finished("Declined")),
        (raising(ExceptionGroup("inner", [Expired()]), Declined()), Finished("Expired")),
        (raising(Declined(), ExceptionGroup("inner", [GiveUp("closed")])), Failed("closed")),
    ],
)
async def test_a_group_of_final_answers_is_not_retried(function, end):
    """RUN-STEP-GROUP"""
    assert await outcome_of(function) == (end, 1)


@pytest.mark.parametrize(
    ("function", "options", "end", "attempts"),
    [
        (raising(Declined(), TimeoutError()), {}, "ExceptionGroup", 3),
        (in_own_task, {"failures": ()}, "ExceptionGroup", 3),
        (in_own_task, {"failures": (Exception,)}, "ExceptionGroup", 1),
        (at_the_timeout, {"timeout": timedelta(seconds=0.01)}, "ExceptionGroup", 3),
        (in_own_task, {"retry": None}, "caught ExceptionGroup", 1),
        (in_own_task, {"retry": None, "at_most_once": True}, "caught OutcomeUnknown", 1),
    ],
)
async def test_twin_any_other_group_stays_a_group(function, options, end, attempts):
    """RUN-STEP-GROUP"""
    assert await outcome_of(function, **options) == (Finished(end), attempts)


async def test_twin_a_decline_beside_an_exit_is_no_answer():
    end, _ = await outcome_of(raising(Declined(), SystemExit()))
    assert end != Finished("Declined")
