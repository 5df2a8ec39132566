"""The fault `no worker + cancel`: a cancellation arrives while a signal is still unread."""

import asyncio
from datetime import timedelta

import pytest
from ledgers import FAULTS, HOUR, failure_of, ledger, write_once

from durable_conformance.testing import simulate
from durable_flow import CurrentRequest, Retry, Run, Saga, entity, workflow

WEEK = timedelta(days=7)
OF_STEPS = ["crash", "lost reply"]


@workflow(retry=Retry())
async def careless_pickup(run: Run) -> None:
    async with Saga(run) as saga:
        saga.undo("refund", write_once, "refunded")
        await run.awaiting("collected", bool)
        await saga.finish("close", write_once, "closed")


@workflow(retry=Retry())
async def pickup(run: Run) -> None:
    async with Saga(run) as saga:
        saga.undo("refund", write_once, "refunded")
        await saga.finish_on("collected", bool, timeout=WEEK)
        await run.step("close", write_once, "closed")


def collecting(flow, *, as_child=False):
    """Returns a scenario in which collected goods are never refunded, and its functions."""

    @workflow(retry=Retry())
    async def order(run: Run) -> None:
        await run.child("pickup", flow, 1)

    async def scenario(sim):
        ledger.clear()
        await (order if as_child else flow).start(sim.store, 1)
        await sim.run(until=HOUR)
        if not sim.cancelled:
            await flow.signal(sim.store, 1, "collected", True)
            await sim.run(until=HOUR)
            assert ledger == ["closed"]

    return scenario, [flow, order]


@pytest.mark.slow
async def test_a_cancellation_overtakes_the_signal_above_finish():
    message = await failure_of(*collecting(careless_pickup))
    assert message.startswith(
        "The scenario fails if a message or signal to careless_pickup/1 waits while no worker "
        "runs, and careless_pickup/1 is cancelled."
    )
    assert "wait for it with `saga.finish_on`" in message

    only = "no worker + cancel at careless_pickup/1 (unread)"
    assert message.endswith(f"only={only!r})")
    assert await failure_of(*collecting(careless_pickup), skip=FAULTS, only=only) == message


@pytest.mark.slow
async def test_the_cancellation_of_a_parent_overtakes_it_too():
    message = await failure_of(*collecting(careless_pickup, as_child=True), skip=OF_STEPS)
    assert "careless_pickup/1 waits while no worker runs, and order/1 is cancelled" in message


@pytest.mark.parametrize("as_child", [False, True])
async def test_twin_finish_on_keeps_the_signal_that_came_first(as_child):
    await simulate(*collecting(pickup, as_child=as_child), skip=OF_STEPS)


@pytest.mark.slow
async def test_twin_a_cancellation_during_one_child_follows_the_signal_of_its_sibling():
    @workflow(retry=Retry())
    async def order(run: Run) -> None:
        await asyncio.gather(run.child("first", pickup, 1), run.child("second", pickup, 2))

    async def scenario(sim):
        ledger.clear()
        await order.start(sim.store, 1)
        await sim.run(until=HOUR)
        if not sim.cancelled:
            for key in 1, 2:
                await pickup.signal(sim.store, key, "collected", True)
            await sim.run(until=HOUR)
            assert "refunded" not in ledger

    await simulate(scenario, [pickup, order], skip=OF_STEPS)


@pytest.mark.parametrize("skipped", ["no worker", "outage", "cancel"])
async def test_it_can_be_skipped(skipped):
    await simulate(*collecting(careless_pickup), skip=[skipped, *OF_STEPS])


@workflow(retry=Retry())
async def approval(run: Run) -> None:
    await run.awaiting("approved", bool)
    await run.step("book", write_once, "booked")


@entity(steps=False)
def tally(request: CurrentRequest, vote: str, votes: list[str]) -> None:
    votes.append(vote)


async def added_runs(send):
    """Returns how many runs this fault adds, if that is sent to workflows that wait."""
    runs = []

    async def scenario(sim):
        runs.append(sim)
        await tally.send(sim.store, 1, "yes", once=1)
        for key in 1, 2:
            await approval.start(sim.store, key)
        await sim.run(until=HOUR)
        if not sim.cancelled:
            await send(sim.store)
        await sim.run(until=HOUR)

    await simulate(scenario, [approval, tally], skip=[*OF_STEPS, "no worker"])
    without = len(runs)
    runs.clear()
    await simulate(scenario, [approval, tally], skip=OF_STEPS)
    return len(runs) - without


@pytest.mark.slow
async def test_it_adds_one_run_for_each_workflow_that_has_unread_signals():
    async def send(store):
        for key in 1, 2:
            await approval.signal(store, key, "approved", True)
            await approval.signal(store, key, "noted", True)

    assert await added_runs(send) == 2


async def test_twin_an_entity_and_a_cancelled_workflow_get_no_such_run():
    async def send(store):
        await tally.send(store, 1, "no", once=2)
        await approval.signal(store, 1, "approved", True)
        await approval.cancel(store, 1)

    assert await added_runs(send) == 0
