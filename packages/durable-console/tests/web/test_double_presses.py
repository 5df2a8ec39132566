"""A double click, or Enter pressed twice, is one action on the item that was pressed.

The pages have a manual clock, so a stalled machine does not pull two presses apart.
"""

import pytest
from served import fill_every_page, served
from starlette.responses import RedirectResponse, Response

from browser import MISSING
from durable_flow.runtime import start

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(MISSING), reason=MISSING),
    pytest.mark.usefixtures("manual_page_clock"),
]

ECHO = 600  # milliseconds for which a new page ignores a repeated press

_AIM = """
for (const details of document.querySelectorAll("details")) details.open = true;
for (const field of document.querySelectorAll("[required]")) field.required = false;
const control = document.querySelector(arguments[0]);
control.scrollIntoView({block: "center"});
control.focus();
const box = control.getClientRects()[0];
return [box.x + box.width / 2, box.y + box.height / 2];
"""
_WATCH = """
window.wasStopped = false;
for (const press of ["click", "keydown"]) {
  addEventListener(press, (event) => (window.wasStopped = event.defaultPrevented));
}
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


def is_ignored(browser, press):
    """Returns whether a press has reached the page, and was stopped there."""
    browser.run(_WATCH)
    press()
    return browser.run("return window.wasStopped && !('sent' in document.documentElement.dataset)")


def press_three_times(browser, counter, button, *, by_key=False):
    """Presses a button, and the one in its place on the next page: too soon, and then in time."""

    def press():
        place = browser.run(_AIM, button)
        browser.enter() if by_key else browser.click_at(*place)

    before = len(counter.posted)
    counter.leads_to = browser.run("return location.href")
    browser.load_by(press)
    counter.leads_to = None
    browser.advance(ECHO - 1)
    assert is_ignored(browser, press), button
    browser.advance(1)
    assert not is_ignored(browser, press), button
    browser.wait(lambda: len(counter.posted) >= before + 2, lambda: f"a request from {button}")


def test_a_form_ignores_a_second_press_and_takes_a_later_one(browser):
    """One script guards all forms. These differ in their fields, and in where they stand."""
    pages = {
        "answer": "workflow?id=refund/8841",
        "fork": "workflow?id=invoice/3",
        "revive-group": "failed",
        "bulk": "bulk?action=delete&state=failed",
        "trigger-schedule": "schedules",
    }
    counter = Counter()
    with served(counter.wrap) as shop:
        shop.do(fill_every_page(shop.store))
        for action, page in pages.items():
            browser.open(f"{shop.url}/{page}")
            browser.point_at(0, 0)
            press_three_times(browser, counter, f"[action={action}] button:enabled")
        browser.open(f"{shop.url}/start")
        press_three_times(browser, counter, "[name=workflow]", by_key=True)
    assert counter.posted == [action for action in (*pages, "start") for _ in range(2)]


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


@pytest.mark.parametrize("deployment", ["proxy"])
def test_a_double_click_pauses_a_queue_and_a_later_click_resumes_it(browser, site):
    site.do(start(site.store, "train/1", queue="gpu"))
    browser.open(f"{site.url}/queues")
    place = browser.run(_AIM, "#queue-gpu button")
    browser.load_by(lambda: browser.click_at(*place))
    assert browser.run("return location.hash") == "#queue-gpu"
    place = browser.run(_AIM, "#queue-gpu [action=resume-queue] button")
    browser.advance(ECHO)
    # however late it is, if the system has counted it as the second
    assert is_ignored(browser, lambda: browser.click_at(*place, count=2))

    browser.load_by(lambda: browser.click_at(*place))
    assert "paused" not in browser.text("#queue-gpu h2")


def test_the_second_click_on_a_link_does_not_press_the_button_of_its_page(browser, site):
    browser.open(f"{site.url}/bulk?action=delete&state=failed")
    link = "<a id='here' class='button' href='bulk?state=failed&action=delete'>delete</a>"
    browser.run("document.querySelector('[action=bulk] button').outerHTML = arguments[0]", link)
    place = browser.run(_AIM, "#here")
    browser.load_by(lambda: browser.click_at(*place))
    assert (
        browser.run("return document.elementFromPoint(...arguments).localName", *place) == "button"
    )
    assert is_ignored(browser, lambda: browser.click_at(*place))


def test_a_held_enter_does_not_send_a_refused_form_again(browser, site):
    browser.open(f"{site.url}/start")
    browser.type("[name=workflow]", "report/7")
    browser.type("[name=delay]", "soon")
    browser.load_by(browser.enter)
    browser.run(_AIM, "[name=delay]")
    browser.advance(ECHO)
    assert is_ignored(browser, lambda: browser.enter(is_held=True))
