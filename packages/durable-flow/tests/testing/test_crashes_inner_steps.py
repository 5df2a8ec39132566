"""`crash_everywhere` with a step function that itself calls `run.step`."""

import asyncio
import random
from contextlib import suppress
from datetime import timedelta

import pytest

from durable_conformance.testing import crash_everywhere
from durable_flow import Finished, Retry, Run, Saga, StepFailed

DAY = timedelta(days=1)
calls = []


@pytest.fixture(autouse=True)
def no_calls():
    calls.clear()


async def do(what: str) -> str:
    calls.append(what)
    return what


async def decline() -> None:
    raise ValueError("declined")


async def pay(run: Run) -> str:
    await run.step("reserve", do, "reserve")
    return await run.step("charge", do, "charge")


async def order(run: Run) -> str:
    paid = await run.step("pay", pay, run)
    await run.sleep("pack", DAY)
    await run.step("ship", do, "ship")
    return paid


async def test_a_step_inside_a_step_survives_and_runs_once():
    survived = await crash_everywhere(order, fail_on_io=True)
    assert survived.value == "charge"
    assert calls == ["reserve", "charge", "ship"]


async def two_deep(run: Run) -> None:
    async def check_out() -> None:
        await run.step("by card", pay, run)
        await run.now("paid at")
        await run.tell("progress", "paid")
        await run.step("mail", do, "mail", at_most_once=True)
        await run.step("book", do, "book", retry=Retry(count_lost=True))
        with suppress(StepFailed):
            await run.step("voucher", decline, failures=(ValueError,))

    await run.step("pay", check_out)
    await run.step("ship", do, "ship")


async def beside_others(run: Run) -> None:
    await asyncio.gather(
        run.step("pay", pay, run), run.step("mail", do, "mail"), run.sleep("a", DAY)
    )
    await run.awaiting("packed", bool, timeout=DAY, default=False)
    await run.step("ship", do, "ship")


async def parallel_inside(run: Run) -> None:
    async def both() -> None:
        await asyncio.gather(run.step("mail", do, "mail"), run.step("charge", do, "charge"))

    await run.step("pay", both)
    await run.awaiting("packed", bool, timeout=DAY, default=False)
    await run.step("ship", do, "ship")


async def retried(run: Run) -> None:
    async def pay_despite_failures() -> None:
        try:
            await run.step("voucher", decline)
        except ValueError:
            await pay(run)
        if "retry" not in calls:
            raise ConnectionError(await do("retry"))

    await run.step("pay", pay_despite_failures, retry=Retry(first=DAY, most=DAY))
    await run.step("ship", do, "ship")


async def in_a_saga(run: Run) -> None:
    async with Saga(run) as saga:
        saga.undo("refund", do, "refund")
        await run.step("pay", pay, run)
        await saga.finish("ship", do, "ship")


def is_paid_as_one_step(ended):
    assert {"reserve", "charge"}.isdisjoint(ended.steps)
    assert "pay" in ended.steps or not isinstance(ended.result, Finished)


@pytest.mark.slow
@pytest.mark.parametrize("body", [two_deep, beside_others, parallel_inside, retried, in_a_saga])
async def test_it_survives_on_every_path_and_a_check_sees_only_the_outer_steps(body):
    answers = {"packed": True} if body in (beside_others, parallel_inside) else {}
    await crash_everywhere(
        body, answers, raise_once=True, during_steps=True, check=is_paid_as_one_step
    )


@pytest.mark.parametrize("hangs", ["in the inner step", "before it"])
async def test_such_a_step_may_lose_a_race(hangs):
    async def ask_bank() -> None:
        await asyncio.sleep(0.2)

    async def slow(run: Run) -> None:
        if hangs == "before it":
            await ask_bank()
        await run.step("charge", ask_bank)

    async def race(run: Run) -> None:
        loser = asyncio.create_task(run.step("slow", slow, run))
        await run.step("quick", do, "quick")
        loser.cancel()
        await run.step("ship", do, "ship")

    await crash_everywhere(race)


async def test_twin_a_random_decision_after_such_a_step_is_still_found():
    async def fickle(run: Run) -> None:
        await run.step("pay", pay, run)
        await run.step(f"ship {random.random()}", do, "ship")

    with pytest.raises(AssertionError, match="it ran the step 'ship"):
        await crash_everywhere(fickle)


async def test_twin_a_call_after_a_child_is_the_workflows_own():
    async def parent(run: Run) -> None:
        await run.child("invoice", "invoice/1", None, returns=int)
        await run.step("ship", do, "ship")

    runs = []
    await crash_everywhere(parent, {"invoice": 1}, check=runs.append)
    assert runs[0].steps == ("invoice", "ship")


async def test_twin_a_failure_that_leaves_both_steps_has_to_be_declared():
    async def charge(run: Run) -> None:
        await run.step("charge", decline)

    async def careless(run: Run) -> None:
        try:
            await run.step("pay", charge, run)
        except ValueError:
            await run.step("mail", do, "mail")
        await run.sleep("pack", DAY)

    with pytest.raises(AssertionError, match="step 'pay' failed, the workflow caught") as raised:
        await crash_everywhere(careless)
    assert "step 'charge' failed" not in str(raised.value)
