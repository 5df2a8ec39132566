"""Each offered way to end a family refunds once."""

import asyncio
import re
from datetime import timedelta

import pytest
from desk import text_of

from durable_flow.runtime import Worker

ORDER = "cancellable_order/1"


@pytest.mark.parametrize(
    ("child", "condition", "done"),
    [
        ("restocking/1", "its own cleanup is still due", ["restock", "refund"]),
        ("refunding/1", "would compensate a second time", ["refund"]),
    ],
)
async def test_a_parent_whose_child_has_compensated(outage, child, condition, done):
    await outage.fail(ORDER, child)
    command = re.search(rf"{condition}.*: durable (.*)", await outage.cli(f"show {ORDER}"))[1]
    await outage.do(f"{command} --yes")
    assert outage.done == done


async def test_a_deletion_promises_no_cleanup_of_a_failed_child(outage):
    await outage.fail(ORDER, "shipment/1")
    said = await outage.do(f"delete {ORDER} --keep-children --yes")
    assert f"shipment/1 of {ORDER} stays failed" in said
    assert "will be cancelled" not in said
    assert await outage.state("shipment/1") == "failed"


async def test_the_fork_after_a_numbered_reversal_has_its_condition(outage):
    await outage.fail("reversed_shipment/1")
    shown = await outage.cli("show reversed_shipment/1")
    assert "only if nothing compensates for the failure: durable fork" in shown


async def test_the_retry_after_a_numbered_reversal_has_its_condition(outage):
    await outage.fail("numbered_shipment/1")
    shown = await outage.cli("show numbered_shipment/1")
    assert "compensates for the failure: durable retry numbered_shipment/1 --force" in shown


async def shown_with(outage, words):
    async with asyncio.timeout(30):
        while True:
            if words in (shown := await outage.cli(f"show {ORDER}")):
                return shown
            await asyncio.sleep(0.05)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "child", "retried"),
    [("postgres", "shipment/1", ORDER), ("redis", "order/1", "shipment/1 --force --yes")],
    indirect=["url"],
)
async def test_a_cancelled_parent_gives_up_the_family_of_a_failed_child(stored, child, retried):
    await stored.fail(ORDER, child)
    stored.down, stored.hanging = set(), {"ship"}
    await stored.cli(f"retry {retried}")
    async with Worker(stored.store, grace=timedelta(0)).running(stored.functions):
        await asyncio.wait_for(stored.all_hang.wait(), 30)
        assert "--give-up" not in await stored.cli(f"show {ORDER}")
        await stored.cli(f"cancel {ORDER} --yes")
        shown = await shown_with(stored, f"Its cleanup begins when {child} and")
        command = re.search("may still take effect: durable (.*)", shown)[1]
        assert command in text_of(await stored.page(f"workflow?id={ORDER}"))
        assert stored.done == ["ship"]
        await stored.cli(f"{command} --yes")
        assert "--give-up" not in await shown_with(stored, f"{ORDER} cancelled")
        assert stored.done == ["ship", "refund"]
        assert await stored.state("shipment/1") == "running"
