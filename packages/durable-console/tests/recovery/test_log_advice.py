"""The worker sends an operator to `durable show` where only the whole family can tell."""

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
