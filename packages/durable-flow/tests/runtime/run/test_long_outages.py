"""A step outlasts a long outage, whichever way its policy is given."""

import asyncio
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import Finished, Retry, SizeLimits, set_limits
from durable_flow.runtime import history, start

PAUSE = timedelta(minutes=10)


def failing(times):
    errors = [ConnectionError() for _ in range(times)]

    async def call() -> None:
        if errors:
            raise errors.pop()

    return call


async def outlast(function, rounds, **options):
    bench = Workbench()
    set_limits(bench.store, SizeLimits(records=10))
    await start(bench.store, "w/1")
    await bench.settle_rounds({"w": function}, rounds, PAUSE, **options)
    return await bench.result("w/1")


@pytest.mark.parametrize("retry", [Retry.forever(), Retry(count_lost=True)])
async def test_attempts_do_not_fill_a_limited_history(retry):
    """RUN-SIZE"""
    call = failing(12)

    async def patient(run):
        await run.step("call", call, retry=retry)
        await run.step("next", call)

    assert await outlast(patient, 13) == Finished(None)


async def test_nor_do_those_of_a_background_task():
    """RUN-SIZE"""
    call = failing(12)

    async def patient(run):
        task = asyncio.create_task(run.step("call", call))
        await run.sleep("meanwhile", 14 * PAUSE)
        await task

    assert await outlast(patient, 15) == Finished(None)


async def test_twin_the_calls_after_an_outage_still_fill_it():
    """RUN-SIZE"""
    call = failing(12)

    async def endless(run):
        for number in range(20):
            await run.step(f"call {number}", call, retry=Retry.forever())

    reason = (await outlast(endless, 13)).reason
    assert "'call 9'" in reason
    assert "has 10 records" in reason


def test_attempts_are_counted_without_looking_up_each():
    class Counting(dict):
        looks = 0

        def __contains__(self, key):
            self.looks += 1
            return super().__contains__(key)

    records = Counting()
    for count in range(1_030):
        records.looks = 0
        assert history.attempt_count(records, "call") == count
        assert records.looks < 25
        records[history.attempt_key("call", count + 1)] = None


@pytest.mark.parametrize(
    ("of_step", "of_worker"), [(Retry, Retry(attempts=1)), (None, Retry), (None, Retry.forever)]
)
async def test_a_policy_without_its_parentheses_retries(of_step, of_worker):
    call = failing(2)

    async def order(run):
        await run.step("call", call, retry=of_step)

    assert await outlast(order, 3, retry=of_worker) == Finished(None)


async def test_a_misspelled_option_gets_the_options_before_the_advice_for_an_argument():
    async def order(run):
        await run.step("call", failing(0), retries=3)

    reason = (await outlast(order, 1, retry=Retry(attempts=1))).reason
    assert reason.index("retry, returns, timeout") < reason.index("functools.partial")
