"""The worker sends an operator to `durable show` where only the whole family can tell."""

from datetime import timedelta

import pytest


@pytest.mark.parametrize(
    ("root", "advised"),
    [
        ("shipment/1", []),
        ("unknown/1", ["unknown/1"]),
        ("order/1", ["shipment/1", "order/1"]),
        ("refunding/1", ["refunding/1"]),
        ("refunding_order/1", ["shipment/1", "refunding_order/1"]),
    ],
)
async def test_the_line_ends_with_show_in_a_family_and_after_a_later_call(
    outage, caplog, root, advised
):
    outage.down.add("pay")
    await outage.fail(root, "shipment/1")
    lines = [line for line in caplog.messages if "durable show" in line]
    assert [line.partition("; not tried again until you decide: ")[2] for line in lines] == [
        f"durable show {one}" for one in advised
    ]
    assert not any("durable retry" in line for line in lines)


async def test_a_sleep_after_the_failure_leaves_the_retry_safe_for_the_log_too(outage, caplog):
    async def cooling_off(run):
        try:
            await run.step("ship", outage.call, "ship")
        except ConnectionError:
            await run.sleep("cool off", timedelta(0))
            raise

    outage.functions["cooling_off"] = cooling_off
    await outage.fail("cooling_off/1")
    assert "To retry it: durable retry cooling_off/1\n" in await outage.cli("show cooling_off/1")
    assert "durable show" not in caplog.text
