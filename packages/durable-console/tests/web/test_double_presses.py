"""A double click, or Enter pressed twice, is one action on the item that was pressed.

Each press says when it has happened, so a stalled machine does not pull two of them apart.
"""

import time

import pytest
from served import EVERY_PAGE, fill_every_page, served
from starlette.responses import RedirectResponse, Response

from browser import MISSING
from durable_core import start

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(MISSING), reason=MISSING)]

_ACTIONS = """
return [...document.querySelectorAll("form[method=post]:has(button:enabled)")]
  .map((form) => form.getAttribute("action"))
"""
_AIM = """
show = countOn = () => false;  // so that no refresh moves the control
for (const details of document.querySelectorAll("details")) details.open = true;
for (const field of document.querySelectorAll("[required]")) field.required = false;
const control = document.querySelector(arguments[0]);
control.scrollIntoView({block: "center"});
control.focus();
const box = control.getClientRects()[0];
return [box.x + box.width / 2, box.y + box.height / 2];
"""


class Counter:
    """Counts posted forms and changes nothing, so the next page has the same button again."""

    def __init__(self):
        self.posted = []
        self.leads_to = None  # without it the page stays, as it does while a server is slow

    def wrap(self, console):
        async def app(scope, receive, send):
            if scope["method"] != "POST":
                return await console(scope, receive, send)
            self.posted.append(scope["path"].removeprefix("/"))
            answer = RedirectResponse(self.leads_to, 303) if self.leads_to else Response(None, 204)
            return await answer(scope, receive, send)

        return app


def press_and_load(browser, press):
    """Returns when the press has led to a new page."""
    browser.run("window.isOld = true")
    press()
    is_new = "return !window.isOld && document.readyState == 'complete'"
    browser.wait(lambda: browser.run(is_new), lambda: "the next page")
    browser.run("return new Promise((shown) => requestAnimationFrame(shown))")


def is_ignored(browser, press):
    """Returns whether a press leaves the page as it is, and sends nothing."""
    browser.run("window.isOld = true")
    press()
    return browser.run("return window.isOld && !('sent' in document.documentElement.dataset)")


def press_twice(browser, counter, button, *, by_key):
    """Presses a button, and at once the one in its place on the next page."""
    when = time.time()

    def press(at):
        place = browser.run(_AIM, button)
        browser.enter(when=at) if by_key else browser.click_at(*place, when=at)

    counter.leads_to = browser.run("return location.href")
    press_and_load(browser, lambda: press(when))
    counter.leads_to = None
    assert is_ignored(browser, lambda: press(when)), button


def test_each_form_is_sent_once(browser):
    counter, tried = Counter(), []
    with served(counter.wrap) as shop:
        shop.do(fill_every_page(shop.store))
        for page in EVERY_PAGE:
            browser.open(f"{shop.url}/{page}")
            for action in sorted(set(browser.run(_ACTIONS)) - set(tried)):
                button = f"[action={action}] button:enabled"
                browser.point_at(0, 0)
                press_twice(browser, counter, button, by_key=False)
                tried.append(action)
        browser.open(f"{shop.url}/start")
        press_twice(browser, counter, "[name=workflow]", by_key=True)
        tried.append("start")
    assert counter.posted == tried
    assert set(tried) >= {
        *("answer", "fork", "supply", "revive", "revive-group", "cancel", "delete", "start"),
        *("bulk", "pause-queue", "resume-queue", "pause-schedule", "resume-schedule"),
        *("trigger-schedule", "backfill-schedule"),
    }


def test_a_page_sends_nothing_more_while_the_server_is_slow(browser):
    counter = Counter()
    with served(counter.wrap) as shop:
        shop.do(fill_every_page(shop.store))
        browser.open(f"{shop.url}/schedules")
        browser.click("[action=trigger-schedule] button")
        browser.wait(lambda: counter.posted, lambda: "the first request")
        browser.run("addEventListener('submit', (e) => (window.wasStopped = e.defaultPrevented))")
        browser.click("[action=trigger-schedule] button")
        assert browser.run("return window.wasStopped")
        assert "Sent." in browser.text("#notice")
    assert counter.posted == ["trigger-schedule"]


def test_a_double_click_pauses_a_queue_and_a_later_click_resumes_it(browser, site):
    site.do(start(site.store, "train/1", queue="gpu"))
    browser.open(f"{site.url}/queues")
    place, when = browser.run(_AIM, "#queue-gpu button"), time.time()
    press_and_load(browser, lambda: browser.click_at(*place, when=when))
    assert browser.run("return location.hash") == "#queue-gpu"
    place = browser.run(_AIM, "#queue-gpu [action=resume-queue] button")
    # however late it is, if the system has counted it as the second
    assert is_ignored(browser, lambda: browser.click_at(*place, when=when + 60, count=2))

    press_and_load(browser, lambda: browser.click_at(*place, when=time.time() + 60))
    assert "paused" not in browser.text("#queue-gpu h2")


def test_the_second_click_on_a_link_does_not_press_the_button_of_its_page(browser, site):
    browser.open(f"{site.url}/bulk?action=delete&state=failed")
    when = time.time()
    link = "<a id='here' href='bulk?state=failed&action=delete'>delete</a>"
    browser.run("document.querySelector('[action=bulk] button').outerHTML = arguments[0]", link)
    browser.run("document.getElementById('here').className = 'button'")
    place = browser.run(_AIM, "#here")
    press_and_load(browser, lambda: browser.click_at(*place, when=when))
    assert (
        browser.run("return document.elementFromPoint(...arguments).localName", *place) == "button"
    )
    assert is_ignored(browser, lambda: browser.click_at(*place, when=when))


def test_a_held_enter_does_not_send_a_refused_form_again(browser, site):
    browser.open(f"{site.url}/start")
    browser.type("[name=workflow]", "report/7")
    browser.type("[name=delay]", "soon")
    press_and_load(browser, lambda: browser.enter(when=time.time()))
    browser.run(_AIM, "[name=delay]")
    assert is_ignored(browser, lambda: browser.enter(when=time.time() + 60, is_held=True))
