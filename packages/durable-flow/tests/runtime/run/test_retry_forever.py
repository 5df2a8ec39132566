"""`Retry.forever()` has no last attempt, and does not retry in silence."""

import logging
import pickle
import sys
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import Failed, Finished, Retry
from durable_flow.runtime import start


async def errors_of_outage(caplog, *, of_step=None, **worker):
    """Returns the errors in the log of a step that fails 25 times, and then returns."""
    failures = [KeyError("secret") for _ in range(25)]

    async def charge() -> str:
        if failures:
            raise failures.pop()
        return "paid"

    async def order(run):
        return await run.step("charge", charge, retry=of_step)

    bench = Workbench()
    await start(bench.store, "order/1")
    await bench.settle_rounds({"order": order}, 27, timedelta(hours=1), **worker)
    assert await bench.result("order/1") == Finished("paid")
    return [one.getMessage() for one in caplog.records if one.levelno == logging.ERROR]


@pytest.mark.parametrize(
    ("option", "subject"), [("of_step", "step 'charge'"), ("retry", "the workflow")]
)
async def test_each_tenth_failure_is_logged_as_an_error(caplog, option, subject):
    """RUN-RETRY-FOREVER"""
    assert await errors_of_outage(caplog, **{option: Retry.forever()}) == [
        f"order/1: {subject} has failed {count} times, now with KeyError, and is retried forever; "
        "for details: durable show order/1"
        for count in (10, 20)
    ]


@pytest.mark.parametrize("option", ["of_step", "retry"])
async def test_twin_a_large_number_of_attempts_logs_no_error(caplog, option):
    assert await errors_of_outage(caplog, **{option: Retry(attempts=sys.maxsize)}) == []


async def test_a_declared_failure_ends_the_attempts():
    async def charge() -> None:
        raise KeyError

    async def order(run):
        await run.step("charge", charge, failures=(KeyError,), retry=Retry.forever())

    bench = Workbench()
    await start(bench.store, "order/1")
    await bench.settle_rounds({"order": order}, 1, timedelta(hours=1))
    assert isinstance(await bench.result("order/1"), Failed)


def test_it_keeps_its_backoff_in_a_pickle():
    policy = Retry.forever(first=timedelta(seconds=4), most=timedelta(seconds=8))
    assert pickle.loads(pickle.dumps(policy)) == policy
    assert timedelta(seconds=2) <= policy.again_in(1) <= timedelta(seconds=4)
    assert timedelta(seconds=4) <= policy.again_in(10**12) <= timedelta(seconds=8)


def test_a_number_in_first_place_is_refused_with_the_remedy():
    with pytest.raises(TypeError, match=r"write Retry\(attempts=3\)"):
        Retry(3)


@pytest.mark.parametrize("attempts", [None, "3", "forever"])
def test_attempts_that_are_no_number_are_refused_with_the_remedy(attempts):
    with pytest.raises(TypeError, match=r"attempts=.*Retry\.forever\(\)"):
        Retry(attempts=attempts)
