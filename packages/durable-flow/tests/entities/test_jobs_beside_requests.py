"""A job waits behind a slow request of its key, but not for one that may wait for the job."""

import asyncio
import itertools
from contextlib import asynccontextmanager, suppress

import pytest
from entity_bench import HOUR, MINUTE, Mortal
from invoice_bench import SECOND, Invoices, SlowStep
from polling import until

from durable_conformance.memory import MemoryDurable
from durable_core import Fenced
from durable_flow import result_of, workflow
from durable_flow.jobs._running import deadlocks as _deadlocks
from durable_flow.runtime import Run
from durable_flow.runtime.client import workflows


@workflow
async def approval(run: Run) -> bool:
    return await run.awaiting("approved", bool)


@workflow
async def cooling_off(run: Run) -> None:
    await run.sleep("cool off", HOUR)


async def refuse() -> None:
    raise ConnectionRefusedError


async def hold_up(shop, wait):
    """Opens a request that makes this call, with a withdrawal behind it."""
    shop.functions += [approval, cooling_off]
    shop.during["waits"] = wait
    await shop.approve()
    await shop.handle("waits", "withdrawn")


MAY_WAIT_FOR_JOB = {
    "signal": lambda _, run: run.awaiting("label", str),
    "signal with timeout": lambda _, run: run.awaiting("label", str, timeout=HOUR, default=""),
    "signal for a child": lambda _, run: run.child("approval", approval, 1),
    "the job's end": lambda shop, run: result_of(run, "paid", shop.pay.workflow, "own"),
}
ENDS_BY_ITSELF = {
    "sleep": lambda run: run.sleep("cool off", HOUR),
    "sleep of a child": lambda run: run.child("cool off", cooling_off, 1),
    "outage": lambda run: run.step("bank", refuse),
}


@pytest.mark.parametrize("wait", MAY_WAIT_FOR_JOB.values(), ids=MAY_WAIT_FOR_JOB)
async def test_a_job_does_not_wait_for_a_request_that_may_wait_for_it(bench, wait, caplog):
    """RUN-ENTITY-STATE-DEADLOCK"""
    shop = Invoices(bench, call={"key": "own"})
    await hold_up(shop, lambda run: wait(shop, run))
    await shop.work()
    assert shop.decided == ["paid"]
    assert "pay/own: gets the state from before the request 'invoice/7/2'" in caplog.text


async def test_a_job_stops_waiting_when_a_request_begins_to_wait_for_a_signal(bench):
    """RUN-ENTITY-STATE-DEADLOCK"""
    shop = Invoices(bench)
    shop.during["waits"] = lambda run: run.awaiting("label", str)
    await shop.approve()
    await shop.send("waits")
    await shop.work()
    await shop.handle()
    await shop.work(SECOND)
    assert shop.decided == ["paid"]


@pytest.mark.parametrize("wait", ENDS_BY_ITSELF.values(), ids=ENDS_BY_ITSELF)
async def test_a_job_waits_for_a_request_that_ends_by_itself(bench, wait):
    """RUN-ENTITY-STATE-DEADLOCK"""
    shop = Invoices(bench)
    await hold_up(shop, wait)
    await shop.work()
    await shop.work(30 * MINUTE)
    assert shop.decided == []


@asynccontextmanager
async def slow_request(shop, *events):
    """Runs the key, whose request for "slow" does not end before the block does."""
    step = shop.during["slow"] = SlowStep()
    handling = asyncio.create_task(shop.handle(*events))
    await step.has_begun.wait()
    try:
        yield
    finally:
        step.end.set()
        await handling


async def work_for(shop, time):
    """Runs the job, and waits for the heartbeats of the key's worker, which tick by real time."""

    async def is_renewed():
        running = await workflows(shop.store, state="running")
        return all(one.held_until > shop.clock.now() + 10 * SECOND for one in running)

    for _ in range(time // (5 * SECOND)):
        await until(is_renewed)
        await shop.work(5 * SECOND)


async def test_a_job_waits_behind_a_slow_step(bench):
    """RUN-ENTITY-STATE-DEADLOCK"""
    shop = Invoices(bench)
    await shop.approve()
    async with slow_request(shop, "slow", "withdrawn"):
        await work_for(shop, 4 * MINUTE)
    await shop.work(2 * MINUTE)
    assert shop.decided == ["dropped"]


async def test_a_job_stops_waiting_for_a_step_that_has_run_for_minutes(bench):
    """RUN-ENTITY-STATE-DEADLOCK"""
    shop = Invoices(bench)
    await shop.approve()
    async with slow_request(shop, "slow"):
        await work_for(shop, 7 * MINUTE)
        assert shop.decided == ["paid"]


async def test_a_job_soon_stops_waiting_for_a_step_whose_message_is_older_than_the_job(bench):
    """RUN-ENTITY-STATE-DEADLOCK"""
    shop = Invoices(bench)
    await shop.send("approved", "slow")
    shop.clock.advance(SECOND)
    async with slow_request(shop):
        await work_for(shop, 10 * SECOND)
        assert shop.decided == []
        await work_for(shop, 5 * SECOND)
        assert shop.decided == ["paid"]


async def test_a_shorter_lease_of_the_job_does_not_make_a_step_seem_long(bench, monkeypatch):
    shop = Invoices(bench)
    await shop.send("approved", "slow")
    shop.clock.advance(SECOND)
    async with slow_request(shop):
        monkeypatch.setattr(_deadlocks, "running_requests", set())  # as in another process
        hasty = MemoryDurable(memory=shop.store.memory, lease=5 * SECOND)
        await shop.worker(hasty).settle(shop.functions)
        assert (shop.begun, shop.decided) == (1, [])


async def test_the_request_of_a_dead_worker_does_not_count_as_running(bench):
    """RUN-ENTITY-STATE-DEADLOCK"""
    for calls in itertools.count():
        shop = Invoices(type(bench)())
        await shop.send("approved", "withdrawn")
        shop.clock.advance(SECOND)
        dying = Mortal(shop.store, calls, queue="keys")
        with suppress(Fenced):
            await shop.worker(dying.store).settle(shop.functions)
        if await shop.ids("invoice/7/2", "running"):
            break
    for _ in range(6):
        await shop.work(5 * SECOND)
    assert (shop.begun, shop.decided) == (1, [])
