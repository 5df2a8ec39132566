"""`simulate` and `skip_time` run entities. The tools for a single workflow refuse them."""

import asyncio
from dataclasses import dataclass
from datetime import datetime, timedelta

import pytest
from ledgers import FAULTS, HOUR, failure_of, ledger, write, write_once

from durable_conformance.testing import (
    ManualClock,
    MemoryDurable,
    crash_everywhere,
    one_pass,
    simulate,
    skip_time,
)
from durable_core.errors import Misconfigured
from durable_core.keys import CANCEL
from durable_flow import (
    BlockingClient,
    Failed,
    Finished,
    GiveUp,
    Refused,
    Retry,
    current_job,
    current_request,
    entity,
    workflow,
)

DAY = timedelta(days=1)
client = BlockingClient("sqlite:///never-opened.db")


@client.job(name="bill", retry=Retry.forever(), queue="billing")
def bill() -> None:
    if current_job().id not in ledger:
        ledger.append(current_job().id)


@dataclass
class Plan:
    renews_at: datetime | None = None
    periods: int = 0

    def timers(self):
        yield self.renews_at, "renew"


@entity(timers=Plan.timers)
async def subscription(run, event: str, plan: Plan) -> int:
    request = current_request(run)
    match event:
        case "refuse":
            raise GiveUp("no")
        case "fail":
            raise Misconfigured("a bug")
        case "check":
            await run.step("check", write_once, run.workflow)
            await run.sleep("cool off", timedelta(seconds=1))
        case "delegate":
            await run.child("review", review, request.key)
        case "begin" | "renew":
            plan.renews_at = request.arrived_at + DAY
            plan.periods += 1
            request.then(bill)
        case "stop":
            request.end_entity()
    return plan.periods


@workflow(retry=Retry())
async def review(run) -> None:
    await run.step("review", write_once, run.workflow)


ALL = [subscription, bill, review]


async def test_the_jobs_of_then_are_cancelled_and_nothing_else():
    outcomes = []

    async def scenario(sim):
        ledger.clear()
        await subscription.send(sim.store, 7, "check", once=1)
        await subscription.send(sim.store, 7, "delegate", once=2)
        await subscription.send(sim.store, 7, "begin", once=3)
        await sim.run(until=DAY + HOUR)
        assert (await subscription.state(sim.store, 7)).periods == 2
        listed = await sim.store.workflows()
        ids = [one.workflow for one in listed]
        asked = [one for one in ids if CANCEL in await sim.store.checkpointer.load(one)]
        outcomes.append((sim.cancelled, [one.partition("/")[0] for one in asked]))

    await simulate(scenario, ALL, skip=FAULTS - {"cancel"})
    assert outcomes == [(False, []), (False, []), (True, ["bill"]), (True, ["bill"])]


@pytest.mark.slow
async def test_an_entity_with_steps_timers_and_jobs_survives_all_faults():
    async def scenario(sim):
        ledger.clear()
        assert await subscription.ask(sim.store, 7, "check", once=1, timeout=HOUR) == 0
        assert await subscription.ask(sim.store, 7, "begin", once=2) == 1
        await sim.run(until=2 * DAY + HOUR)
        assert (await subscription.state(sim.store, 7)).periods == 3
        assert len(ledger) == 4 or sim.cancelled

    await simulate(scenario, ALL)


async def test_a_step_that_is_not_idempotent_is_found():
    @entity
    async def mailer(run, to: str) -> None:
        await run.step("mail", write, to)

    async def scenario(sim):
        ledger.clear()
        await mailer.send(sim.store, 1, "ada", once="click")
        assert await sim.run(until=mailer.id(1, "click")) == Finished(None)
        assert ledger == ["ada"]

    message = await failure_of(scenario, [mailer], skip="outage")
    assert "only='crash at mailer/1/click mail'" in message
    assert "In the end mailer/1/click has finished" in message
    assert "mailer/1 " not in message
    assert "cancel" not in message


async def test_only_cannot_cancel_a_request():
    async def scenario(sim):
        await subscription.ask(sim.store, 7, "check", once=1)
        assert not sim.cancelled

    with pytest.raises(Misconfigured, match="does not come to"):
        await simulate(scenario, ALL, only="cancel at subscription/7/1 check")


async def test_ask_runs_the_entity_from_the_scenario_a_thread_or_a_task():
    async def scenario(sim):
        assert await subscription.ask(sim.store, 7, "begin", once=1) == 1
        assert await subscription.ask(sim.store, 7, "begin", once=1) == 1
        assert await asyncio.to_thread(client.ask, subscription, 7, "begin", once=2) == 2
        with pytest.raises(Refused):
            await subscription.ask(sim.store, 7, "refuse", once=3)
        asking = asyncio.create_task(subscription.ask(sim.store, 7, "begin", once=4))
        await sim.run(until=HOUR)
        assert await asking == 3

    await simulate(scenario, ALL, skip=FAULTS)


async def test_an_ask_that_a_fault_outlasts_gets_advice():
    async def scenario(sim):
        await subscription.ask(sim.store, 7, "check", once=1)

    message = await failure_of(scenario, ALL, skip=FAULTS - {"outage"})
    assert "Give `ask` a `timeout=` of an hour" in message


async def test_an_entity_without_steps_has_nothing_to_fear():
    runs = []

    async def scenario(sim):
        runs.append(await subscription.ask(sim.store, 7, "look", once=1))

    await simulate(scenario, ALL)
    assert runs == [0, 0]


async def test_a_failed_request_is_named():
    async def scenario(sim):
        with pytest.raises(TimeoutError, match="has failed"):
            await subscription.ask(sim.store, 7, "fail", once=1, timeout=HOUR)
        await subscription.send(sim.store, 7, "begin", once=2)
        await sim.run(until=subscription.id(7, 2))

    assert "subscription/7/1 holds up its key" in await failure_of(scenario, ALL)


async def test_an_entity_can_be_run_until_it_ends():
    async def scenario(sim):
        await subscription.send(sim.store, 7, "begin", once=1)
        await subscription.send(sim.store, 7, "stop", once=2)
        assert await sim.run(until=subscription.id(7)) == Finished(None)

    await simulate(scenario, ALL, skip=FAULTS)


async def test_a_recurring_timer_does_not_keep_run_from_ending(monkeypatch):
    monkeypatch.setattr("durable_flow.testing._simulation.workers._MOST_SCHEDULED", 10)

    async def scenario(sim):
        await subscription.send(sim.store, 7, "begin", once=1)
        await sim.run(until=subscription.id(7))

    assert "is an entity, which lasts until" in await failure_of(scenario, ALL)


async def test_run_without_until_says_what_to_pass():
    async def scenario(sim):
        await sim.run()

    with pytest.raises(Misconfigured, match=r"until= of sim.run\(\) takes"):
        await simulate(scenario, ALL)


async def test_a_missing_job_is_named():
    async def scenario(sim):
        await subscription.ask(sim.store, 7, "begin", once=1)

    with pytest.raises(Misconfigured, match="add the workflow or job of bill/subscription/7/"):
        await simulate(scenario, [subscription])


async def test_skip_time_fires_timers_and_runs_jobs():
    ledger.clear()
    store = MemoryDurable(clock=ManualClock())
    await subscription.send(store, 7, "begin", once=1)
    assert await skip_time(store, ALL, until=subscription.id(7, 1)) == Finished(1)
    await skip_time(store, ALL, until=2 * DAY)
    assert (await subscription.state(store, 7)).periods == len(ledger) == 3


async def test_skip_time_returns_from_a_key_that_is_held_up():
    store = MemoryDurable(clock=(clock := ManualClock()))
    await subscription.send(store, 7, "fail", once=1)
    await subscription.send(store, 7, "begin", once=2)
    assert await skip_time(store, ALL, until=subscription.id(7, 2)) is None
    assert isinstance(await store.result(subscription.id(7, 1)), Failed)
    assert clock.monotonic() < DAY.total_seconds()


async def test_the_tools_for_one_workflow_refuse_an_entity():
    with pytest.raises(Misconfigured, match=r"crash_everywhere\(\) follows one.*use simulate"):
        await crash_everywhere(subscription, value="begin")
    with pytest.raises(Misconfigured, match=r"one_pass\(\) follows one.*use simulate"):
        await one_pass(MemoryDurable(), "subscription/7", subscription)
