"""What a simulation costs, counted in runs and in turns of the event loop."""

import asyncio
from datetime import timedelta

import pytest
from ledgers import FAULTS, HOUR

from durable_conformance.testing import simulate
from durable_flow import BlockingClient, Failed, Retry, workflow
from durable_flow.testing._simulation import injection


async def runs_with_an_outage_of(duration):
    """Returns the number of runs, with a service that the scenario keeps down for so long."""
    runs, world = [], {}

    async def send() -> None:
        if world["is_down"]:
            raise ConnectionError

    @workflow(retry=Retry.forever(first=HOUR, most=HOUR))
    async def mail(run) -> None:
        await run.step("send", world["send"])

    async def scenario(sim):
        runs.append(sim)
        world.update(is_down=True, send=sim.service(send, raises=TimeoutError))
        await mail.start(sim.store, 1)
        await sim.run(until=duration)
        world["is_down"] = False
        await sim.run(until=mail.id(1))

    await simulate(scenario, [mail], skip=["outage", "lost reply"])
    return len(runs)


@pytest.mark.slow
async def test_only_the_first_and_the_last_attempt_of_a_long_outage_get_faults():
    two_attempts = await runs_with_an_outage_of(timedelta(minutes=1))
    assert await runs_with_an_outage_of(6 * HOUR) == two_attempts
    assert await runs_with_an_outage_of(HOUR) > two_attempts


async def count_turns(_seconds):
    """Stands for a wait in real time."""
    for _ in range(100):
        await asyncio.sleep(0)


@pytest.mark.slow
async def test_a_job_is_stopped_without_waiting_for_the_workers_next_poll(monkeypatch):
    monkeypatch.setattr(injection, "sleep", count_turns)
    ends = []

    @BlockingClient("sqlite:///never-opened.db").job(name="ping", retry=Retry())
    async def ping() -> None: ...

    async def scenario(sim):
        ends.append(await sim.run(until=(await ping.adelay()).id))

    await simulate(scenario, [ping], skip=FAULTS - {"cancel"})
    assert isinstance(ends[-1], Failed)
    assert ends[-1].cancelled
