"""The tools test a workflow that was written for core alone."""

from datetime import timedelta

import pytest

from durable_conformance.testing import (
    ManualClock,
    MemoryDurable,
    crash_everywhere,
    simulate,
    skip_time,
)
from durable_core import Finished, Retry, Run, signal, start

DAY = timedelta(days=1)


def order_with(charge):
    async def order(run: Run) -> int:
        amount = await run.input(int)
        await run.awaiting("approved", bool)
        charged = await run.step("charge", charge, amount, returns=int, retry=Retry())
        await run.sleep("cooling off", DAY)
        return charged

    return order


async def double(amount: int) -> int:
    return 2 * amount


async def test_it_is_crashed_after_each_record():
    survived = await crash_everywhere(order_with(double), {"approved": True}, value=5)
    assert survived.value == 10
    assert "charge" in survived.keys
    assert survived.crashes == len(survived.keys)


async def test_its_io_outside_a_step_is_found(tmp_path):
    async def careless(run: Run) -> None:
        (tmp_path / "log").write_text("begun")
        await run.sleep("a day", DAY)

    with pytest.raises(AssertionError, match="changes a file"):
        await crash_everywhere(careless, fail_on_io=True)


@pytest.mark.slow
async def test_a_simulation_finds_its_repeated_effect():
    charges = []

    async def charge(amount: int) -> int:
        charges.append(amount)
        return amount

    async def scenario(sim):
        charges.clear()
        await start(sim.store, "order/1", 5)
        await signal(sim.store, "order/1", "approved", True)
        assert await sim.run(until="order/1") == Finished(5)
        assert charges == [5], "charged twice"

    with pytest.raises(AssertionError, match="charged twice"):
        await simulate(scenario, [order_with(charge)], skip=["cancel"], fail_on_io=True)


async def test_its_sleep_is_skipped():
    store = MemoryDurable(clock=ManualClock())
    await start(store, "order/1", 5)
    await signal(store, "order/1", "approved", True)
    assert await skip_time(store, [order_with(double)], until="order/1") == Finished(10)
