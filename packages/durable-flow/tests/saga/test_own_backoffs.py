"""A required undo and a `finish` keep the delays of a subclass of `Retry`, and never end."""

import sys
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import GiveUp, Retry
from durable_flow import Saga
from durable_flow.runtime import start

HOUR = timedelta(hours=1)


class Hourly(Retry):
    def delay(self, failures):
        return HOUR


class Deciding(Retry):
    def again_in(self, failures, error=None):
        return HOUR


class Tabled(Retry):
    def delay(self, failures):
        return [HOUR / 2, HOUR][failures - 1]


@pytest.mark.parametrize(
    ("role", "retry", "hours"),
    [
        ("undo", Hourly(), [0, 1, 2, 3]),
        ("undo", Hourly(attempts=1), [0, 1, 2, 3]),
        ("undo", Hourly, [0, 1, 2, 3]),
        ("undo", Deciding(), [0, 1, 2, 3]),
        ("undo", Tabled(attempts=3), [0, 0.5, 1.5, 2.5]),
        ("finish", Hourly(attempts=sys.maxsize), [0, 1, 2, 3]),
    ],
)
async def test_each_attempt_comes_when_the_policy_says(role, retry, hours):
    bench, attempts = Workbench(), []
    began = bench.clock.now()

    async def call() -> None:
        attempts.append((bench.clock.now() - began) / HOUR)
        raise ConnectionError

    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", call, retry=retry)
            if role == "undo":
                raise GiveUp("sold out")
            await saga.finish("ship", call, retry=retry)

    await start(bench.store, "order/1")
    await bench.settle_rounds([order], 7, HOUR / 2)
    assert attempts == hours
