"""A failure for which no pass has run also names a lost attempt before it offers the retry."""

import itertools
from contextlib import suppress
from datetime import timedelta

import pytest
from killing import World

from durable_conformance.memory import MemoryDurable
from durable_core import GiveUp, JsonCodec, Retry, StepFailed
from durable_flow.runtime import Worker, revive, start

CAUTION = "check its effect"


def offers(caplog, workflow):
    commands = f"durable retry {workflow}", f"durable show {workflow}"
    return [line for line in caplog.messages if line.endswith(commands)]


@pytest.mark.parametrize("count_lost", [True, False])
async def test_a_crash_loop_names_the_lost_attempt(monkeypatch, caplog, count_lost):
    world = World(monkeypatch)

    async def flow(run):
        if world.begun:
            world.writes_left = 0
        await run.step("pay", world.work, retry=Retry(attempts=1, count_lost=count_lost))

    await start(world.store, "w/1")
    await world.settle({"w": flow})
    assert "kills its process" in (await world.settle({"w": flow})).reason
    (line,) = offers(caplog, "w/1")
    assert (CAUTION in line) == count_lost


async def fail_child(world, writes):
    """Loses a child's attempt, and returns whether the next worker has died after `writes`."""

    async def payment(run):
        try:
            await run.step("pay", world.work, retry=Retry(attempts=1, count_lost=True))
        except StepFailed as error:
            raise GiveUp("not paid") from error

    async def order(run):
        await run.child("payment", "payment/1", returns=object)

    functions = {"order": order, "payment": payment}
    await start(world.store, "order/1")
    await world.run_worker(functions)
    has_died = await world.run_worker(functions, writes)
    await world.settle(functions, "order/1")
    return has_died


async def test_a_failure_that_is_reported_again_names_the_lost_attempt(caplog):
    for writes in itertools.count():
        caplog.clear()
        with pytest.MonkeyPatch.context() as monkeypatch:
            has_died = await fail_child(World(monkeypatch), writes)
        assert CAUTION in offers(caplog, "payment/1")[-1], writes
        if not has_died:
            return


@pytest.mark.parametrize("workflow", ["payout/1", "payroll/1"])
async def test_twin_a_workflow_whose_records_cannot_be_decoded_fails(workflow):
    class OldKey(JsonCodec):
        def decode(self, text):
            if is_retired and ("declined" in text or "payout/2" in text):
                raise ValueError("its key was retired")
            return super().decode(text)

    async def pay() -> None:
        raise ConnectionError("declined")

    async def payout(run):
        await run.step("pay", pay, retry=Retry(first=timedelta(minutes=5), count_lost=True))

    async def payroll(run):
        await run.child("payout", await run.input(str), returns=object)

    is_retired = False
    store = MemoryDurable(codec=OldKey())
    worker = Worker(store, retry=Retry(attempts=1))
    await start(store, workflow, "payout/2")
    await worker.settle([payout, payroll])
    is_retired = True
    await store.scheduler.make_due(workflow)
    await worker.settle([payout, payroll])
    assert "NotParsed" in (await store.result(workflow)).reason


async def test_twin_a_refused_retry_keeps_its_reason_if_a_note_cannot_be_decoded():
    class OldKey(JsonCodec):
        def decode(self, text):
            if is_retired and text == '["pay"]':
                raise ValueError("its key was retired")
            return super().decode(text)

    async def pay() -> None:
        raise ConnectionError("declined")

    async def payout(run):
        await run.step("pay", pay, retry=Retry(attempts=1, count_lost=True))

    async def payroll(run):
        with suppress(StepFailed):
            await run.child("payout", "payout/1", returns=object)

    is_retired = False
    store = MemoryDurable(codec=OldKey())
    await start(store, "payroll/1")
    await Worker(store).settle([payout, payroll])
    is_retired = True
    await revive(store, "payout/1")
    await Worker(store).settle([payout, payroll])
    assert "has ended without it" in (await store.result("payout/1")).reason
