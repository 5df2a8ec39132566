"""Programs that run into a known limitation end as the manual says, and so do the remedies."""

import re
from textwrap import indent

import pytest

from durable_conformance.testing import simulate
from durable_core import Finished, RetryRefused
from durable_flow.runtime import revive, start, workflows
from examples.tests.effects import Effects
from examples.tests.pages import Page
from examples.tests.reference_shop import ReferenceShop


@pytest.fixture
def shop(durable):
    return ReferenceShop("limited_programs.py", durable)


async def test_a_retry_does_not_ship_a_refunded_order(shop):
    await shop.start("refunds_by_hand", down={"ship"})
    assert await shop.outcome() == ("failed", ["charge", "refund"])
    with pytest.raises(RetryRefused):
        await shop.retry()
    assert await shop.outcome() == ("failed", ["charge", "refund"])


async def test_a_cancellation_refunds_what_a_forced_child_has_shipped(shop):
    await shop.start("refunds_for_a_child", down={"ship"})
    (child,) = await workflows(shop.store, prefix="shipment/")
    with pytest.raises(RetryRefused):
        await revive(shop.store, child.workflow)
    await revive(shop.store, child.workflow, force=True)
    assert await shop.outcome() == ("failed", ["charge", "ship"])
    await shop.cancel()
    assert await shop.outcome() == ("cancelled", ["charge", "ship", "refund"])


async def test_a_workflow_that_would_skip_its_cleanup_stays_failed(shop):
    await shop.start("refunds_on_cancel")
    await shop.signal("approved", False)
    assert await shop.outcome() == ("failed", ["charge"])
    await shop.cancel()
    assert await shop.outcome() == ("failed", ["charge"])


async def test_a_second_cancel_adds_no_refund_to_the_voucher(shop):
    await shop.start("refunds_or_credits")
    await shop.cancel()
    assert await shop.outcome(down={"refund"}) == ("failed", ["charge", "a voucher"])
    await shop.cancel()
    assert await shop.outcome() == ("failed", ["charge", "a voucher"])


@pytest.mark.parametrize(
    ("name", "outcome"),
    [
        ("ignores_cancel", ("failed", ["Ada"])),
        ("invitations", ("cancelled", ["Ada"])),
    ],
)
async def test_no_step_follows_a_cancellation_that_gather_has_returned(shop, name, outcome):
    await shop.start(name, down={"Bob"}, hours=0)
    await shop.cancel()
    assert await shop.outcome() == outcome


async def test_a_gathered_failure_waits_for_the_signal_beside_it(shop):
    await shop.start("gathers_a_wait", down={"please approve"})
    assert await shop.outcome() == ("waiting", [])
    await shop.signal("approved", True)
    assert await shop.outcome() == ("failed", [])


@pytest.mark.parametrize(("option", "sent"), [(", cancellable=True", []), ("", ["please pay"])])
async def test_a_child_outlives_its_task(shop, option, sent):
    shop.deploy("reminder, key", f"reminder, key{option}")
    await shop.start("invoice")
    await shop.signal("paid", True)
    assert await shop.outcome(hours=15 * 24) == ("finished", sent)


async def test_again_deletes_the_messages_of_a_cancelled_task(shop):
    await shop.start("drops_messages")
    for text in "abc":
        await shop.started.send(shop.store, 1, text)
    await shop.work(hours=0)
    await shop.signal("midnight", True)
    assert await shop.outcome() == ("waiting", ["a"])


async def test_the_relay_forwards_each_message(shop):
    for texts in "abc", "de":
        for text in texts:
            await shop.page["post"](shop.store, "ada", text)
        await shop.work()
    assert shop.done == list("abcde")


@pytest.mark.parametrize(
    ("is_inside", "outcome"), [(False, ("failed", [])), (True, ("cancelled", ["closed"]))]
)
async def test_an_added_call_ends_a_cleanup(shop, is_inside, outcome):
    added = re.search(r' +if await run.patched\("welcome.*\n.*\n', shop.code)[0]
    shop.deploy(added, "")
    await shop.start("rental")
    await shop.cancel()
    assert await shop.outcome() == ("waiting", [])
    if is_inside:
        shop.deploy(f"{added}    try:\n", f"    try:\n{indent(added, '    ')}")
    else:
        shop.deploy()
    await shop.signal("keys returned", True)
    assert await shop.outcome() == outcome


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "function", "success"),
    [
        ("limited_programs.py", "checkout", "shipped"),
        ("refunds_by_hand.py", "purchase_by_hand", True),
    ],
)
async def test_a_remedy_that_moves_money_is_all_or_nothing(name, function, success):
    page = ReferenceShop(name, store=None).page

    async def scenario(sim):
        effects = Effects(page, keyed=["charge", "ship"], undos=["refund"])
        await start(sim.store, f"{function}/1", None)
        is_shipped = await sim.run(until=f"{function}/1") == Finished(success)
        assert effects.standing == ({"charge": 1, "ship": 1} if is_shipped else {})
        assert is_shipped or sim.cancelled

    await simulate(scenario, [page[function]])


@pytest.mark.slow
@pytest.mark.parametrize("name", ["package", "large_package"])
async def test_a_package_by_hand_keeps_all_items_or_none(name):
    page = Page("parallel").add_file("refunds_by_hand.py")

    async def scenario(sim):
        reserved = set()

        async def reserve(item: str, key: str) -> None:
            reserved.add(item)

        async def release(item: str) -> None:
            reserved.discard(item)

        page.update(reserve=reserve, release=release)
        await page[name].start(sim.store, 1, ["car", "boat"])
        is_complete = await sim.run(until=f"{name}/1") == Finished(True)
        assert reserved == ({"car", "boat"} if is_complete else set())
        assert is_complete or sim.cancelled

    await simulate(scenario, [page[name], page["part"]])
