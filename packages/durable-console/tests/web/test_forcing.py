"""No single press forces a retry, and the advised action is the prominent one."""

import pytest
from deploys import Deploys
from outage import Outage

import durable_flow.runtime
from browser import MISSING

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(MISSING), reason=MISSING)]


@pytest.fixture
def outage(site):
    return Outage(site.store)


def force(browser):
    """Presses the button that forces, and then that of its confirmation. Returns what that said."""
    button = "form:is([action=force], :has(input[name=force])) button, button[name=force]"
    assert browser.text(button).endswith("…")
    browser.load_by(lambda: browser.click(button))
    assert "overrides a refusal" in browser.text(".hazards")
    return browser.confirm()


def test_a_retry_after_a_compensation_takes_a_second_press(browser, site, outage):
    root = "notifying_order/1"
    site.do(outage.fail(root, "shipment/1"))
    outage.down.clear()
    browser.open(f"{site.url}/workflow?id={root}")
    assert browser.text("#recovery .first") == "Cancel …"
    assert f"Force the retry of {root}" in force(browser)
    site.do(outage.work())
    assert "ship" in outage.done


def test_so_does_that_of_a_child_whose_parent_was_deleted(browser, site, outage):
    site.do(outage.fail("refunding_order/1", "shipment/1"))
    site.do(site.store.checkpointer.discard("refunding_order/1"))
    browser.open(f"{site.url}/workflow?id=shipment/1")
    assert "Force the retry of shipment/1" in force(browser)


def test_the_advised_cancellation_works_in_its_place(browser, site, outage):
    site.do(outage.fail("refunding/1"))
    outage.down.clear()
    browser.open(f"{site.url}/workflow?id=refunding/1")
    browser.click("#recovery .first")
    browser.confirm()
    browser.wait_for(".lead", "cancellation requested")
    site.do(outage.work())
    assert "ship" not in outage.done


@pytest.mark.parametrize(
    ("path", "report"),
    [
        ("failed?name=refunding", "It was forced for 2"),
        ("bulk?action=retry&name=refunding", "retried 2 workflows"),
    ],
)
def test_retry_all_anyway_names_what_it_forces(browser, site, outage, path, report):
    for number in 1, 2:
        site.do(outage.fail(f"refunding/{number}"))
    browser.open(f"{site.url}/{path}")
    assert browser.text("button[name=force]") == "Retry all 2 anyway …"
    assert "A retry does not undo 'refund' of refunding/2" in force(browser)
    browser.wait_for("main", report)


def test_a_held_workflow_is_reached_from_the_overview_and_forced(browser, site):
    shop = Deploys(site.store)
    site.do(shop.rename("order/7"))
    browser.open(f"{site.url}/overview")
    browser.load_by(lambda: browser.click(".alarm-text.held a"))
    assert "Force order/7 to go on without 'charge'" in force(browser)
    browser.wait_for("#recovery", "was forced")
    site.do(shop.work())
    assert shop.done == ["charge", "charge", "ship"]


def test_a_page_from_before_the_cancellation_cannot_answer(browser, site, manual_page_clock):
    shop = Deploys(site.store)
    site.do(durable_flow.runtime.start(site.store, "order/7"))
    site.do(shop.work())
    browser.open(f"{site.url}/workflow?id=order/7")
    site.do(durable_flow.runtime.cancel(site.store, "order/7", "sold out"))
    browser.load_by(lambda: browser.click("[action=answer] button"))
    assert "is being cancelled (sold out)" in browser.text("main")
    assert browser.text("[action=answer] button:enabled") == ""
    browser.open(f"{site.url}/workflow?id=order/7")
    assert browser.text("[action=answer]") == ""
