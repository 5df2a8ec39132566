"""The crash test shifts the clocks that the module of a workflow has imported."""

import asyncio
import datetime as dt
from datetime import UTC, date, datetime, timedelta
from time import time
from unittest import mock

import pytest

from durable_conformance.testing import crash_everywhere
from durable_flow import BlockingRun, GiveUp, Run, Saga, workflow

SALE_ENDS = datetime.now(UTC) + timedelta(days=30)
IS_SALE = {
    "datetime": lambda: datetime.now(UTC) < SALE_ENDS,
    "module": lambda: dt.datetime.now(UTC) < SALE_ENDS,
    "time": lambda: time() < SALE_ENDS.timestamp(),
}


async def work(*_: object) -> None: ...


@workflow
async def order(run: Run, clock: str) -> None:
    await run.step("sale price" if IS_SALE[clock]() else "full price", work)


@workflow
def blocking_order(run: BlockingRun, clock: str) -> None:
    run.step("sale price" if IS_SALE[clock]() else "full price", work)


@pytest.mark.parametrize("clock", IS_SALE)
@pytest.mark.parametrize("body", [order, blocking_order])
async def test_a_branch_on_the_clock_of_a_decorated_workflow_warns(body, clock):
    with pytest.warns(UserWarning, match="reads a clock outside a step.*'full price'"):
        survived = await crash_everywhere(body, value=clock)
    assert survived.keys == ("input", "sale price")


async def test_a_saga_that_undoes_at_a_later_date_only_warns():
    @workflow
    async def offer(run: Run) -> None:
        async with Saga(run) as saga:
            saga.undo("release", work)
            await run.step("reserve", work)
            if datetime.now(UTC) > SALE_ENDS:
                raise GiveUp("the sale is over")

    with pytest.warns(UserWarning, match="reads a clock outside a step"):
        await crash_everywhere(offer, check=lambda ended: True)


@pytest.mark.parametrize("clock", ["datetime", "time"])
async def test_concurrent_tests_of_one_module_only_warn(clock):
    async def start_after(turns):
        for _ in range(turns):
            await asyncio.sleep(0)
        await crash_everywhere(order, value=clock)

    with pytest.warns(UserWarning, match="reads a clock") as warned:
        await asyncio.gather(*map(start_after, range(0, 60, 5)))
    assert len(warned) == 12


async def test_twin_recorded_and_computed_dates_get_no_warning(recwarn):
    @workflow
    async def invoice(run: Run) -> list[date]:
        sent = await run.now("sent")
        await run.step("sale price" if sent < SALE_ENDS else "full price", work)
        return [date(sent.year, 12, 31), date.fromisoformat("2026-01-01")]

    await crash_everywhere(invoice)
    assert not recwarn.list


@pytest.mark.parametrize("name", ["datetime", "date"])
async def test_it_runs_while_another_tool_has_replaced_a_class(name):
    original = getattr(dt, name)

    class PassesForOriginal(type):
        def __instancecheck__(cls, value):
            return isinstance(value, original)

    @workflow
    async def invoice(run: Run) -> None:
        await run.step("send", work)

    with mock.patch.object(dt, name, PassesForOriginal("Frozen", (original,), {})):
        survived = await crash_everywhere(invoice)
    assert survived.keys == ("input", "send")


async def test_twin_code_that_needs_the_real_class_gets_no_warning(recwarn):
    @workflow
    async def invoice(run: Run) -> bool:
        return type(await run.now("sent")) is datetime

    assert (await crash_everywhere(invoice)).value
    assert not recwarn.list


async def test_a_large_module_makes_no_event_of_its_workflow_look_shared(monkeypatch):
    """Under pytest, a test's module leads to all other tests. An agent has events like this one."""
    monkeypatch.setitem(globals(), "CATALOG", [[] for _ in range(60_000)])

    async def body(run: Run) -> str:
        awake = asyncio.Event()
        state = [awake]
        for _ in range(20):  # so the engine comes to this reference only after the module
            state = [state]

        async def nap() -> None:
            await run.sleep("nap", timedelta(days=1))
            awake.set()

        await asyncio.gather(nap(), awake.wait())
        return "awake"

    assert (await crash_everywhere(body)).value == "awake"
