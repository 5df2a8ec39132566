"""`simulate` starts the schedules of the jobs in its list."""

from datetime import timedelta

import pytest
from ledgers import FAULTS, HOUR, failure_of, ledger

from durable_conformance.testing import simulate
from durable_flow import BlockingClient, Retry, current_job
from durable_flow.schedule import pause, schedule
from durable_flow.testing._simulation import workers

DAY = timedelta(days=1)


def purge_with(**options):
    @BlockingClient("sqlite:///never-opened.db").job(name="purge", retry=Retry(), **options)
    async def purge() -> None:
        if (due := current_job().id.rpartition("2024-01-")[2][:8]) not in ledger:
            ledger.append(due)

    return purge


@pytest.mark.slow
async def test_a_listed_job_runs_by_its_cron_under_each_fault():
    runs = []

    async def scenario(sim):
        ledger.clear()
        await sim.run(until=2 * DAY)
        runs.append(sim.cancelled)
        assert ledger == ["01T03:00", "02T03:00"] or sim.cancelled

    await simulate(scenario, [purge_with(cron="0 3 * * *", queue="nightly")])
    assert any(runs)


@pytest.mark.parametrize("key", [None, "eu"])
async def test_a_scenario_that_calls_schedule_keeps_its_plan(key):
    purge = purge_with(cron="0 3 * * *")

    async def scenario(sim):
        ledger.clear()
        await schedule(sim.store, purge, "0 5 * * *", key=key)
        await sim.run(until=DAY)
        await sim.run(until=DAY)
        assert len(ledger) == 2
        assert key or ledger == ["01T05:00", "02T05:00"]

    await simulate(scenario, [purge], skip=FAULTS)


async def test_a_deploy_changes_and_deletes_the_schedule():
    async def scenario(sim):
        ledger.clear()
        await sim.run(until=DAY)
        sim.functions = [purge_with(cron="0 5 * * *")]
        await sim.run(until=DAY)
        sim.functions = [purge_with()]
        await sim.run(until=DAY)
        assert ledger == ["01T03:00", "02T05:00"]

    await simulate(scenario, {"purge": purge_with(cron="0 3 * * *")}, skip=FAULTS)


async def test_a_scenario_can_pause_the_schedule():
    purge = purge_with(every=HOUR)

    async def scenario(sim):
        ledger.clear()
        await sim.run(until=timedelta(0))
        await pause(sim.store, purge)
        await sim.run(until=DAY)
        assert not ledger

    await simulate(scenario, [purge], skip=FAULTS)


async def test_a_schedule_with_too_many_runs_is_named(monkeypatch):
    monkeypatch.setattr(workers, "MOST_TIMERS", 3)
    message = await failure_of(lambda sim: sim.run(until=DAY), [purge_with(every=HOUR)])
    assert "Or pause" in message
    assert "purge, if the scenario does not need its runs" in message
