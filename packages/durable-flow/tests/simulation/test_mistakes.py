"""`simulate` is never green without having tried a fault, and never waits without a limit."""

import asyncio
import sys

import pytest
from ledgers import HOUR, failure_of, judged, ledger, write

from durable_conformance.testing import simulate, skip_time
from durable_core.errors import Misconfigured
from durable_flow import Retry, current_store, workflow
from durable_flow.schedule import schedule
from durable_flow.testing._simulation import clients, injection, workers


def calling(function, *args, **options):
    @workflow
    async def order(run) -> None:
        await run.step("charge", function, *args, returns=object, **options)

    return order


order = calling(write, "charged")


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"skip": ["charge"]}, "No step can be spared"),
        ({"skip": "lost_reply"}, "takes the faults .*'lost reply'"),
        ({"skip": True}, "takes the faults"),
        ({"only": "crash"}, "such as 'crash at"),
        ({"only": "crash at order/1 ship"}, "remove only="),
    ],
)
async def test_wrong_options_are_refused(options, said):
    with pytest.raises(Misconfigured, match=said):
        await simulate(judged(order), [order], **options)


@pytest.mark.parametrize(
    ("mistake", "said"),
    [
        (lambda sim: asyncio.sleep(0), "no step has run"),
        (lambda sim: sim.run(until=order), r"such as order.id\(key\)"),
        (lambda sim: sim.run(until=-HOUR), "from zero"),
        (lambda sim: skip_time(sim.store, [order], HOUR), r"use sim.run\(\)"),
        (lambda sim: order.result(sim.store, 1, wait=HOUR), "nothing runs it"),
        (lambda sim: simulate(judged(order), [order]), "running already"),
    ],
)
async def test_a_scenario_that_runs_nothing_is_refused(mistake, said, monkeypatch):
    monkeypatch.setattr(clients, "_PATIENCE", 0.01)

    async def scenario(sim):
        await order.start(sim.store, 1)
        await mistake(sim)

    with pytest.raises(Misconfigured, match=said):
        await simulate(scenario, [order])


@pytest.mark.parametrize("scenario", [lambda sim: None, order, [order]])
async def test_a_scenario_is_an_async_function(scenario):
    with pytest.raises(Misconfigured, match="async def scenario"):
        await simulate(scenario, [order])


@pytest.mark.parametrize(
    "error",
    [
        AssertionError("twice"),
        pytest.fail.Exception("twice"),
        ExceptionGroup("", [AssertionError("twice")]),
    ],
)
async def test_an_assertion_in_a_step_is_not_retried(error):
    def strict() -> None:
        ledger.append("charged")
        if len(ledger) == 2:
            raise error

    tested = calling(strict, retry=Retry())
    assert ": twice" in await failure_of(judged(tested), [tested])


async def test_a_workflow_that_cannot_end_names_its_wait():
    @workflow
    async def approval(run) -> None:
        await run.awaiting("approved", bool)

    assert "approval/1 waits for 'approved'" in await failure_of(judged(approval), [approval])
    assert "'order/7' was not started" in await failure_of(lambda sim: sim.run("order/7"), [order])


async def test_a_missing_child_is_named():
    @workflow
    async def parent(run) -> None:
        await run.child("order", order, 1)

    with pytest.raises(Misconfigured, match="add the workflow or job of order/1"):
        await simulate(judged(parent), [parent])


async def test_a_step_that_hangs_ends_the_test(monkeypatch):
    monkeypatch.setattr(workers, "_PATIENCE", 1)
    tested = calling(asyncio.Event().wait)
    assert "order/1 hangs" in await failure_of(judged(tested), [tested])


async def test_a_step_that_fails_forever_ends_the_test(monkeypatch):
    monkeypatch.setattr(injection, "_MOST_FAILURES", 5)
    tested = calling(divmod, 1, 0, retry=Retry(attempts=sys.maxsize))
    assert "5 times, and is still retried" in await failure_of(judged(tested), [tested])


async def test_a_step_that_waits_for_a_workflow_is_refused():
    def wait() -> None:
        current_store().result("other/1", wait=HOUR)

    tested = calling(wait)
    with pytest.raises(Misconfigured, match="step 'charge' of order/1 waits for another workflow"):
        await simulate(judged(tested), [tested])


async def test_transact_is_refused():
    @workflow
    async def count(run) -> None:
        await run.transact("count", lambda cursor: cursor.execute("SELECT 1"), object)

    with pytest.raises(Misconfigured, match=r"run.transact\('count'\)"):
        await simulate(judged(count), [count])


async def test_a_forgotten_signal_is_named_beside_a_schedule(monkeypatch):
    monkeypatch.setattr(workers, "_MOST_SCHEDULED", 3)

    @workflow
    async def approval(run) -> None:
        await run.awaiting("approved", bool)

    async def scenario(sim):
        await schedule(sim.store, order, every=HOUR)
        await judged(approval)(sim)

    assert "approval/1 waits for 'approved'" in await failure_of(scenario, [approval, order])


@pytest.mark.parametrize("functions", [[], None, ["order"]])
async def test_a_wrong_list_is_refused(functions):
    with pytest.raises(Misconfigured, match="list of simulate"):
        await simulate(judged(order), functions)
