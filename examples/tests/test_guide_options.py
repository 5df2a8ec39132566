"""The guides' options of schedules, endless retries, and one child for a key."""

from datetime import timedelta

import pytest

from durable_conformance.memory import Memory
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, revive
from durable_flow.schedule import trigger
from examples.tests.pages import Flaky, Page, settled


async def test_a_statement_needs_only_the_workers_of_its_queue():
    memory = Memory(ManualClock())
    store = MemoryDurable(memory=memory)
    page = Page("schedules")
    statement = page["statement"]
    await page["bill_monthly"](store, "acme")
    await trigger(store, statement, key="acme")
    await Worker(MemoryDurable(memory=memory, queue="billing")).settle(statement)
    (run,) = await statement.runs(store, tags={"customer": "acme"})
    assert run.status == "succeeded"


@pytest.mark.slow
@pytest.mark.parametrize("exists", [True, False])
async def test_a_scan_outlasts_an_outage_and_does_not_retry_a_missing_page(exists):
    page, store = Page("retries"), MemoryDurable(clock=(clock := ManualClock()))
    service = Flaky(70)

    async def read_page(number: int) -> str:
        service.called(number)
        if not exists:
            raise page["NoSuchPage"]
        return "text"

    page["read_page"] = read_page
    scan = page["patient_scan"]
    await scan.start(store, 1)
    await settled(store, clock, scan, hours=13)
    end = await scan.result(store, 1)
    assert end == Finished("text") if exists else "NoSuchPage" in end.reason
    assert len(service.calls) == 71


async def test_a_machine_has_one_open_deploy():
    page, store = Page("rate-limits"), MemoryDurable(clock=(clock := ManualClock()))
    both = deploy, rollout = page["deploy"], page["rollout"]

    async def roll_out(key, machine):
        await rollout.start(store, key, machine)
        await Worker(store).settle(both)
        clock.advance(timedelta(seconds=6))
        await Worker(store).settle(both)
        return await rollout.result(store, key)

    assert await roll_out(1, "a") is None
    assert "already running" in (await roll_out(2, "a")).reason
    assert await roll_out(3, "b") is None
    (child,) = await deploy.runs(store, prefix="a/", status="open")
    await deploy.signal(store, child.key, "booted", True)
    await Worker(store).settle(both)
    assert await revive(store, rollout.id(2))  # a refusal is final, although the machine is free
    await Worker(store).settle(both)
    assert "already running" in (await rollout.result(store, 2)).reason
    assert await roll_out(4, "a") is None
    assert await rollout.result(store, 1) == Finished(True)
