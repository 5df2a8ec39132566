"""The worker sends an operator to `durable show` where only the whole family can tell."""

import pytest


@pytest.mark.parametrize(
    ("root", "advised"),
    [
        ("shipment/1", []),
        ("unknown/1", ["unknown/1"]),
        ("order/1", ["shipment/1"]),
        ("refunding/1", ["refunding/1"]),
        ("refunding_order/1", ["shipment/1", "refunding_order/1"]),
    ],
)
async def test_show_comes_first_for_a_child_and_after_a_later_call(outage, caplog, root, advised):
    outage.down.add("pay")
    await outage.fail(root, "shipment/1")
    lines = [line for line in caplog.messages if "durable show" in line]
    assert [line.partition("; first read ")[2] for line in lines] == [
        f"`durable show {one}`; not tried again until: durable retry {one}" for one in advised
    ]
