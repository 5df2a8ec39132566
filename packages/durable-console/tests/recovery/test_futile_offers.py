"""Nothing offers a command that would change nothing."""

import re

import pytest
from desk import Desk

from asking import hidden_fields
from durable_core import Cancelled, Retry
from durable_flow.fork import fork
from durable_flow.runtime import Worker, cancel, result, start

ONCE = Retry(attempts=1)


async def ship() -> None:
    raise ConnectionError("no carrier")


async def shipment(run):
    await run.step("ship", ship, retry=ONCE)


async def delivery(run):
    await run.child("send", "shipment/1", returns=object)


@pytest.mark.parametrize("child", ["shipment/1", "delivery/1"])
async def test_a_retry_cannot_help_once_the_failed_child_is_cancelled(monkeypatch, child):
    async def order(run):
        await run.child("deliver", child, returns=object)

    desk, functions = Desk(monkeypatch), [order, delivery, shipment]
    await start(desk.store, "order/1")
    await Worker(desk.store).settle(functions)
    assert "retry cannot help" not in await desk.cli("show", "order/1")
    await cancel(desk.store, "shipment/1")
    await Worker(desk.store).settle(functions)
    for said in await desk.cli("show", "order/1"), await desk.page("workflow?id=order/1"):
        assert "retry cannot help order/1: shipment/1 was cancelled" in said
    await desk.cli("cancel", "order/1", "--yes")
    await Worker(desk.store).settle(functions)
    assert (await result(desk.store, "order/1")).cancelled


async def test_the_cancelled_wait_is_not_called_a_cleanup_step(monkeypatch, caplog):
    async def order(run):
        try:
            await run.awaiting("delivered", bool)
        except Cancelled:
            raise TypeError("a mistake")  # noqa: B904 - as a bug would

    desk = Desk(monkeypatch)
    await start(desk.store, "order/1")
    await Worker(desk.store).settle([order])
    await cancel(desk.store, "order/1")
    await Worker(desk.store, retry=ONCE).settle([order])
    for said in caplog.text, await desk.cli("show", "order/1"):
        assert "a mistake" in said
        assert "--give-up" not in said


async def test_a_fork_is_offered_only_where_it_is_not_refused(outage):
    async def order(run):
        await run.step("charge", outage.call, "charge")
        try:
            await run.step("ship", outage.call, "ship", retry=ONCE)
        finally:
            await run.step("refund", outage.call, "refund")
            await run.step("notify", outage.call, "notify")

    outage.functions["order"] = order
    await outage.fail("order/1")
    forms = re.findall('action="fork".*?</form>', await outage.page("workflow?id=order/1"), re.S)
    offered = [hidden_fields(form)["step"] for form in forms]
    assert "charge" in offered
    assert "refund" not in offered
    for step in offered:
        await fork(outage.store, "order/1", f"order/{step}", before=step)
    with pytest.raises(ValueError, match="is refused"):
        await fork(outage.store, "order/1", "order/2", before="refund")
