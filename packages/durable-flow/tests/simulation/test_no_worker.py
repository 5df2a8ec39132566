"""The fault `no worker`: a message or a cancellation waits, while a timer passes."""

from dataclasses import dataclass
from datetime import datetime, timedelta

import pytest
from ledgers import FAULTS, HOUR, failure_of, ledger, write_once

from durable_conformance.testing import simulate
from durable_flow import Cancelled, CurrentRequest, Finished, Retry, Run, entity, workflow

DAY = timedelta(days=1)
OF_STEPS = ["crash", "lost reply", "cancel"]


async def remind_unless_paid() -> None:
    if "paid" not in ledger:
        await write_once("reminded")


@workflow(retry=Retry())
async def payment(run: Run) -> None:
    await run.awaiting("paid", bool)
    await run.step("book", write_once, "paid")


@workflow(retry=Retry())
async def reminder(run: Run) -> None:
    await run.sleep("grace", 3 * DAY)
    await run.step("remind", remind_unless_paid)


@workflow(retry=Retry())
async def invoice(run: Run) -> None:
    is_paid = await run.awaiting("paid", bool, timeout=3 * DAY, default=False)
    await run.step("book", write_once, "paid" if is_paid else "reminded")


def paying(*flows, then=(7 * DAY,), times=None):
    """Returns a scenario in which the first workflow is paid after a day."""

    async def scenario(sim):
        ledger.clear()
        began = sim.clock.now()
        for one in flows:
            await one.start(sim.store, 1)
        await sim.run(until=DAY)
        await flows[0].signal(sim.store, 1, "paid", True)
        for until in then:
            await sim.run(until=until)
        if times is not None:
            times.append(sim.clock.now() - began)
        assert ledger == ["paid"]

    return scenario


async def test_a_timer_of_another_workflow_overtakes_a_signal():
    flows = [payment, reminder]
    message = await failure_of(paying(*flows), flows, skip=OF_STEPS)
    assert "if a message or signal to payment/1 waits while no worker runs" in message
    assert "3 days, 0:00:01  the workers are back" in message
    assert "Let one workflow or entity receive the message and keep the timer" in message

    only = "no worker at payment/1 (message)"
    assert f"only={only!r}" in message
    assert await failure_of(paying(*flows), flows, skip=FAULTS, only=only) == message


@pytest.mark.parametrize("skipped", ["no worker", "outage"])
async def test_it_can_be_skipped(skipped):
    flows = [payment, reminder]
    await simulate(paying(*flows), flows, skip=["cancel", skipped])


async def test_a_signal_that_came_in_time_beats_the_timeout_of_its_wait():
    times = []
    await simulate(paying(invoice, then=[invoice.id(1)], times=times), [invoice], skip=OF_STEPS)
    assert [one.days for one in times].count(3) == 1


@pytest.mark.parametrize(
    "then",
    [[HOUR, 7 * DAY], [2 * DAY + HOUR / 2], [payment.id(1)], [payment.id(1), 7 * DAY]],
    ids=["a short run", "no hour to spare", "another's timer", "a later run"],
)
async def test_workers_stay_if_the_scenario_has_no_time_for_their_absence(then):
    flows = [payment, reminder]
    await simulate(paying(*flows, then=then), flows, skip=OF_STEPS)


async def test_workers_stay_if_the_scenario_awaits_a_timer_that_the_signal_leads_to():
    @workflow(retry=Retry())
    async def trial(run: Run) -> None:
        await run.awaiting("paid", bool, timeout=3 * DAY, default=False)
        await run.sleep("a week", 7 * DAY)
        await run.step("book", write_once, "paid")

    await simulate(paying(trial, then=[7 * DAY + HOUR]), [trial], skip=OF_STEPS)


async def test_workers_stay_if_a_workflow_has_a_deadline():
    async def scenario(sim):
        await payment.start(sim.store, 1, deadline=2 * DAY)
        await sim.run(until=DAY)
        await payment.signal(sim.store, 1, "paid", True)
        assert await sim.run(until=payment.id(1)) == Finished(None)

    await simulate(scenario, [payment], skip=OF_STEPS)


@pytest.mark.slow
async def test_a_cancellation_waits_until_a_sleep_has_ended():
    @workflow(retry=Retry())
    async def cooling_off(run: Run) -> None:
        try:
            await run.sleep("cool", 3 * DAY)
        except Cancelled:
            if await run.now("when") < began[-1] + 3 * DAY:  # the time of the worker's return
                await run.step("refund", write_once, "refunded")
            raise

    began = []

    async def scenario(sim):
        ledger.clear()
        began.append(sim.clock.now())
        await cooling_off.start(sim.store, 1)
        await sim.run(until=cooling_off.id(1))
        assert bool(ledger) == sim.cancelled

    await simulate(scenario, [cooling_off], skip="no worker")
    message = await failure_of(scenario, [cooling_off])
    assert "and then the cancellation of cooling_off/1 waits while no worker runs" in message


@dataclass
class Offer:
    expires: datetime | None = None
    is_taken: bool = False

    def timers(self) -> list[tuple[datetime | None, str]]:
        return [(self.expires, "expire")]


def offer_judged_by(moment):
    @entity(steps=False, timers=Offer.timers)
    def offer(request: CurrentRequest, message: str, state: Offer) -> None:
        if message == "open":
            state.expires = request.arrived_at + 3 * DAY
        else:
            is_in_time = state.expires is not None and getattr(request, moment) < state.expires
            state.is_taken, state.expires = message == "take" and is_in_time, None

    async def scenario(sim):
        await offer.send(sim.store, 1, "open", once="open")
        await sim.run(until=DAY)
        await offer.send(sim.store, 1, "take", once="take")
        await sim.run(until=7 * DAY)
        assert (await offer.state(sim.store, 1)).is_taken

    return scenario, [offer]


async def test_an_entity_has_to_judge_a_message_by_its_arrival():
    await simulate(*offer_judged_by("arrived_at"))
    assert "a message or signal to offer/1 waits" in await failure_of(*offer_judged_by("now"))
