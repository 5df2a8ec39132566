"""The advice to retry a workflow whose cleanup may have compensated."""

import asyncio

import pytest
from limitation_bench import shop as shop

from durable_core import Failed, Retry
from durable_flow import workflow
from durable_flow.runtime import revive

ONCE = Retry(attempts=1)


@pytest.fixture
def ship(shop):
    errors = [OSError("no carrier")]

    async def ship() -> None:
        if errors:
            raise errors.pop()
        shop.log.append("ship")

    return ship


@pytest.fixture(params=["finally", "except", "def", "fallback"])
def order(request, shop, ship):
    async def in_finally(run):
        try:
            await run.step("ship", ship)
        finally:
            await run.step("refund", shop.note, "refund")

    async def in_except(run):
        try:
            await run.step("ship", ship)
        except OSError:
            await run.step("refund", shop.note, "refund")
            raise

    def plain(run):
        try:
            run.step("ship", ship)
        finally:
            run.step("refund", shop.note, "refund")

    async def express() -> None:
        raise LookupError("no courier")

    async def fallback(run):
        try:
            await run.step("express", express)
        except LookupError:
            await run.step("ship", ship)
        finally:
            await run.step("refund", shop.note, "refund")

    forms = {"finally": in_finally, "except": in_except, "def": plain, "fallback": fallback}
    return workflow(forms[request.param], name="order")


async def fail(shop, order, **options):
    await order.start(shop.store, 1)
    await shop.settle(order, retry=ONCE, **options)


@pytest.mark.parametrize("log_messages", [True, False])
async def test_the_advice_to_retry_names_the_cleanup(shop, order, log_messages, caplog):
    """RUN-WORK-LOG-CLEANUP"""
    await fail(shop, order, log_messages=log_messages)
    [line] = caplog.messages
    assert "'refund' has run since the failure of 'ship'" in line
    assert line.endswith("durable show order/1")
    assert "durable retry" not in line


async def test_cancel_ends_a_refunded_order_without_shipping(shop, order):
    await fail(shop, order)
    await order.cancel(shop.store, 1)
    await shop.settle(order)
    assert shop.log == ["refund"]
    assert (await order.result(shop.store, 1)).cancelled


async def test_twin_the_reason_stays_and_a_forced_retry_runs_the_step(shop, order):
    await fail(shop, order)
    assert await order.result(shop.store, 1) == Failed("OSError: no carrier")
    await revive(shop.store, order.id(1), force=True)
    await shop.settle(order)
    assert shop.log == ["refund", "ship"]


async def test_twin_a_failure_without_a_cleanup_gets_the_plain_advice(shop, ship, caplog):
    @workflow
    async def order(run):
        await run.step("charge", shop.note, "charge")
        await asyncio.gather(run.step("ship", ship), run.step("mail", shop.note, "mail"))

    await fail(shop, order)
    assert "compensated" not in caplog.text


async def test_twin_a_step_with_retry_does_not_run_after_its_cleanup(shop, ship, caplog):
    @workflow
    async def order(run):
        try:
            await run.step("ship", ship, retry=ONCE)
        finally:
            await run.step("refund", shop.note, "refund")

    await fail(shop, order)
    await shop.store.revive(order.id(1))
    await shop.settle(order)
    assert shop.log == ["refund"]
    assert "It is not retried without force" in caplog.messages[-1]


@pytest.mark.parametrize("order", ["except"], indirect=True)
async def test_the_log_warns_once_and_does_not_call_the_refund_harmless(shop, order, caplog):
    await order.start(shop.store, 1)
    await shop.settle(order)
    assert caplog.messages[0].count("may have compensated") == 1
    await revive(shop.store, order.id(1), force=True)
    await shop.settle(order)
    assert "'refund': it was retried after a failure" in caplog.messages[-1]
