"""An exception that refuses assignments passes through the tools for tests unchanged."""

from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass

import pytest

from durable_conformance.testing import crash_everywhere, simulate
from durable_flow import Finished, Retry, Run, StepFailed, workflow


@dataclass(frozen=True)
class Declined(Exception):
    code: str


@dataclass(frozen=True)
class TimedOut(Exception):
    text: str


class Bank:
    def charge(self) -> None:
        raise Declined("no funds")

    async def charge_async(self) -> None:
        self.charge()

    @contextmanager
    def session(self):
        yield

    @asynccontextmanager
    async def async_session(self):
        yield


banks = [Bank()]


def pay() -> None:
    with banks[0].session():
        pass
    banks[0].charge()


async def pay_async() -> None:
    async with banks[0].async_session():
        pass
    await banks[0].charge_async()


def ordering(function):
    @workflow(name="order")
    async def order(run: Run) -> str:
        try:
            await run.step("pay", function, failures=(Declined,), retry=Retry(on=TimedOut))
        except StepFailed as failed:
            return failed.kind
        return "paid"

    return order


@pytest.fixture(autouse=True)
def plain_bank():
    banks[0] = Bank()


@pytest.mark.slow
@pytest.mark.parametrize("function", [pay, pay_async])
async def test_a_service_and_its_faults_raise_it(function):
    order = ordering(function)

    async def scenario(sim):
        banks[0] = sim.service(Bank(), raises=TimedOut)
        await order.start(sim.store, 1)
        assert await sim.run(until=order.id(1)) == Finished("Declined")

    await simulate(scenario, [order], skip={"cancel"})


async def test_a_scenario_raises_it():
    async def scenario(sim):
        pay()

    with pytest.raises(AssertionError, match="Declined: no funds"):
        await simulate(scenario, [ordering(pay)])


@pytest.mark.parametrize("function", [pay, pay_async])
async def test_a_step_of_a_crash_test_raises_it(function):
    assert (await crash_everywhere(ordering(function))).value == "Declined"


async def test_the_check_of_a_crash_test_raises_it():
    with pytest.raises(Declined, match="`check` was called"):
        await crash_everywhere(ordering(pay), check=lambda _: pay())
