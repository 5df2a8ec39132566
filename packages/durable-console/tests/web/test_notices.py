"""A page says what an action has done, and stops saying what is no longer so."""

import pytest
from outage import Outage

from browser import MISSING
from durable_flow.runtime import cancel, status

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(MISSING), reason=MISSING)]


@pytest.mark.parametrize("deployment", ["proxy"])
def test_a_deletion_is_reported_on_the_next_page_and_on_no_other(browser, site):
    workflow = "shipment/<b>größe; 7"
    site.do(Outage(site.store).fail(workflow))
    browser.open(f"{site.url}/list?name=shipment")
    browser.load_by(lambda: browser.click(".workflows a[href^=workflow]"))
    browser.click("[action=delete] button")
    assert "This drops work. This cannot be undone." in browser.confirm()
    assert browser.text("#done").startswith(f"Deleted {workflow}: ")
    browser.open(f"{site.url}/failed")
    assert browser.text("#done") == ""


@pytest.mark.parametrize("deployment", ["proxy"])
def test_a_reload_of_a_confirmation_leads_back_and_changes_nothing(browser, site):
    browser.open(f"{site.url}/workflow?id=invoice/3")
    browser.load_by(lambda: browser.click("[action=delete] button"))
    browser.load_by(lambda: browser.run("location.reload()"))
    assert browser.text("h1") == "invoice/3"
    assert site.do(status(site.store, "invoice/3")).state == "failed"


@pytest.mark.parametrize("deployment", ["postgres"])
def test_what_a_retry_has_left_out_is_named_only_while_it_is_failed(browser, site):
    outage = Outage(site.store)
    site.do(outage.fail("shipment/1"))
    site.do(outage.fail("refunding_order/2", "shipment/2"))
    outage.down.clear()
    browser.open(f"{site.url}/failed?name=shipment")
    browser.load_by(lambda: browser.click("[action=revive-group] .first"))
    browser.wait_for("[id^=bulk-]", "retried 1 workflow; left out 1 with a caution")
    address = browser.run("return location.href")
    browser.open(f"{site.url}/failed")
    assert "left out" not in browser.text("main")
    site.do(cancel(site.store, "shipment/2"))
    site.do(outage.work())
    browser.open(address)
    assert "retried 1 workflow" in browser.text("main")
    assert "left out" not in browser.text("main").lower()
