"""At a phone's width, no page is wider than the screen, however long its ids and names are.

With DURABLE_SCREENSHOTS set to a folder, it leaves a picture of each page there.
"""

import os
import re
from pathlib import Path
from urllib.parse import quote

import pytest
from bank import Bank
from deploys import Deploys
from outage import Outage
from served import served

from browser import MISSING
from durable_conformance.clock import ManualClock
from durable_core import GiveUp
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, start
from durable_flow.schedule import schedule, trigger

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(MISSING), reason=MISSING),
    pytest.mark.usefixtures("manual_page_clock"),
]

WIDTH = 390

# A phone widens its window to the page, so `innerWidth` would show nothing.
_TOO_WIDE = """
for (const details of document.querySelectorAll("details")) details.open = true;
if (document.documentElement.scrollWidth <= arguments[0]) return "";
const sticksOut = (one) => one.getBoundingClientRect().left + one.scrollWidth > arguments[0];
const last = [...document.querySelectorAll("#page *")].findLast(sticksOut);
return last?.outerHTML.slice(0, 120) ?? "the page";
"""
_PRESS = """
const form = document.querySelector(arguments[0]);
form.noValidate = true;
form.requestSubmit([...form.querySelectorAll("button")].at(-1));
"""


async def fill(store, key):
    """Leaves runs with cautions, advice and questions. Returns the id of each kind."""
    ids = {name: f"{name}/{key}" for name in ("refunding", "shipment", "lost", "order", "account")}
    ids |= {"parent": f"refunding_order/{key}", "asking": f"{key}/1", "failing": f"{key}/2"}

    async def named_at_length(run):
        if run.workflow == ids["failing"]:
            raise GiveUp(f"no customer {key}")
        async with run.hold("slot", Limit(key[:100], at_once=1)):
            await run.awaiting(key, str)

    outage = Outage(store)
    await outage.fail(ids["refunding"])
    await outage.fail(ids["parent"], ids["shipment"])
    await outage.fail(ids["lost"], cut_off=["pay"])
    await Deploys(store, step=key).rename(ids["order"])
    await Bank(store).hold_up("in step", key=key)
    for workflow in ids["asking"], ids["failing"]:
        await start(store, workflow, key, tags={"customer": key[:100]})
    await schedule(store, key, "0 8 1 1 *")
    await trigger(store, key)
    await Worker(store, name=key, log_messages=False).settle({key: named_at_length})
    await start(store, f"train/{key}", queue=key[:100])
    return ids


class Phone:
    """Notes each page that is too wide, with the element that sticks out."""

    def __init__(self, browser, url, key):
        self._browser, self._url, self._key = browser, url, key
        self.too_wide = {}
        browser.look(WIDTH, 844, "light")

    def open(self, page):
        self._browser.open(f"{self._url}/{page}")
        self._measure(page)

    def press(self, action):
        """Sends a form, and again if the next page asks for a confirmation."""
        self._send(f"form[action={action}]", action)
        if self._browser.text("#confirmation"):
            self._send("#confirmation form", f"{action} confirmed")

    def _send(self, form, label):
        self._browser.load_by(lambda: self._browser.run(_PRESS, form))
        self._measure(label)

    def _measure(self, label):
        label = label.replace(self._key, "KEY")
        if element := self._browser.run(_TOO_WIDE, WIDTH):
            self.too_wide[label] = element
        if folder := os.environ.get("DURABLE_SCREENSHOTS"):
            name = re.sub(r"\W", "-", f"long {label}")
            self._browser.picture(Path(folder, f"{name}.png"))


def test_no_page_is_wider_than_a_phone(browser):
    key = ("0123456789abcdef" * 13)[:200]
    with served(clock=ManualClock()) as site:  # or the held order is due for the next worker
        ids = site.do(fill(site.store, key))
        pages = {kind: f"workflow?id={quote(workflow)}" for kind, workflow in ids.items()}
        phone = Phone(browser, site.url, key)
        for page in (
            *("overview", "list", "failed", "names", "schedules", "queues", "workers", "limits"),
            *(f"list?find={key}", f"list?find={key}x", f"failed?find={key}", "list?state=due"),
            *(f"runs?name={key}", f"runs?name={key}&search={key}", "keys?name=account"),
            *(f"bulk?action={action}&contains={key}" for action in ("retry", "cancel", "delete")),
            *(f"tree?id={ids['parent']}", f"workflow?id={key}x", f"list?before={key}"),
            f"schedules?backfill={key}&from=2020-01-01&to=2022-06-01",
            pages["account"],
            pages["failing"],
        ):
            phone.open(page)

        for page, action in (
            (pages["asking"], "answer"),
            (pages["lost"], "supply"),
            (pages["order"], "fork"),
            (pages["order"], "force"),
            (pages["refunding"], "revive"),
            (pages["shipment"], "delete"),
            (pages["parent"], "cancel"),
            ("failed?name=lost", "revive-group"),
            (f"bulk?action=delete&contains={key}", "bulk"),
        ):
            phone.open(page)
            phone.press(action)
        assert not phone.too_wide, str(phone.too_wide)

        browser.run("document.querySelector('h1').style.width = '30rem'")
        assert browser.run(_TOO_WIDE, WIDTH), "the check finds a page that is too wide"
