"""An open page follows the store, and what a person uses stays with its item.

The pages have a manual clock and no timers, so they change only when a test calls `refresh()`.
"""

import pytest
from served import EVERY_PAGE, fill_every_page, served
from starlette.responses import PlainTextResponse

from browser import MISSING
from durable_core import GiveUp
from durable_flow.runtime import Worker, delete, start, status

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(MISSING), reason=MISSING),
    pytest.mark.usefixtures("manual_page_clock"),
]

AT_REST = 1_000  # milliseconds for which the pointer has to rest before a page changes

# Uses everything on the page, and then reverses the order of all siblings, so that a refresh has
# to put each back. Each form also gets a field that hides each of its members.
_USE_AND_SHUFFLE = """
const all = (selector) => [...document.querySelectorAll(selector)];
const textOf = (node) => Reflect.get(Node.prototype, "textContent", node);
const copy = document.getElementById("page").cloneNode(true);
const pageText = () => all("main *:not(time)")
  .flatMap((one) => [...Reflect.get(Node.prototype, "childNodes", one)])
  .filter((node) => node instanceof Text).map(textOf).join("|");
const itemOf = (node) => node.parentElement.closest("section, details, .entry, main").id;
const used = all("main :is(details, form[method=post] input:not([type=hidden]), li > a)")
  .map((node) => ({node, item: itemOf(node)}));
const before = pageText();
for (const details of all("details")) details.open = true;
for (const field of all("form[method=post] input:not([type=hidden])")) field.value = "typed";
for (const form of all("form")) {
  const members = [];
  for (const member in HTMLFormElement.prototype) members.push(member);
  form.append(...members.map((name) => Object.assign(document.createElement("output"), {name})));
}
for (const item of all("main :is(section, details, .entry, li:has(a), tr:has(a))").reverse()) {
  item.parentNode.append(item);
}
document.querySelector("h1").append("stale");
const focused = all("main :is(button:enabled, summary)").at(-1) ?? document.body;
focused.focus();
"""
# It merges a copy of the page, because a new one could differ by the time that has passed.
_MERGE_AND_CHECK = """
mergePage(document.getElementById("page"), copy);
const isKept = ({node, item}) => node.isConnected && itemOf(node) == item &&
  (node.localName == "details" ? node.open : node.localName == "a" || node.value == "typed");
const ids = [...document.querySelectorAll("[id]:not(form)")].map((one) => one.id);
return [
  ...used.filter((one) => !isKept(one)).map((one) => `lost in ${one.item}`),
  ...ids.filter((id, place) => ids.indexOf(id) != place).map((id) => `two of ${id}`),
  ...(document.activeElement == focused ? [] : ["the focus"]),
  ...(pageText() == before ? [] : [pageText(), before]),
];
"""
_PLACE = """
const box = document.querySelector(arguments[0]).getBoundingClientRect();
return [box.x + box.width / 2, box.y + box.height / 2];
"""
_CAUSE_OF_FOCUS = "return document.activeElement.closest('section').querySelector('h2').innerText"


def refreshed(browser, selector, *, after=AT_REST):
    """Refreshes the page once, and returns the text of an element."""
    browser.advance(after)
    browser.run("return refresh()")
    return browser.text(selector)


async def fail_letters(store, numbers):
    async def letter(_run):
        raise GiveUp("no stamps")

    for number in numbers:
        await start(store, f"letter/{number}")
    await Worker(store).settle({"letter": letter})


async def two_questions(store):
    async def offer(run):
        return [await run.awaiting(name, int) for name in ("price", "discount")]

    await start(store, "offer/1")
    await Worker(store).settle({"offer": offer})


def test_on_each_page_what_is_in_use_stays_with_its_item(browser, site):
    site.do(fill_every_page(site.store))
    static = []
    for page in EVERY_PAGE:
        browser.open(f"{site.url}/{page}")
        if browser.run("return 'static' in document.body.dataset"):
            static.append(page)
            continue
        assert browser.run(_USE_AND_SHUFFLE + _MERGE_AND_CHECK) == [], page
        browser.run("document.querySelector('h1').append('stale'); tag = ''")
        assert "stale" not in refreshed(browser, "h1"), page
    assert {page.partition("?")[0] for page in static} == {"start", "bulk"}
    assert browser.complaints() == []


@pytest.mark.parametrize("deployment", ["proxy"])
def test_a_focused_retry_stays_with_its_cause_and_retries_what_it_counts(browser, site):
    site.settle()
    site.do(fail_letters(site.store, range(2)))
    browser.open(f"{site.url}/failed")
    browser.run("document.querySelector('[id^=cause-letter] button').focus()")
    assert "mailbox" in browser.text(".reason h2")
    site.do(fail_letters(site.store, range(2, 6)))
    assert "no stamps" in refreshed(browser, ".reason h2")
    assert "no stamps" in browser.run(_CAUSE_OF_FOCUS)
    assert browser.text(":focus") == "Retry all 2"
    browser.load_by(browser.enter)
    browser.wait(lambda: "Done: retried 2" in refreshed(browser, "main"), lambda: "the last retry")
    assert "Not retried: 4 more with this cause" in browser.text(".later")
    assert browser.text("h1") == "7 workflows failed"
    states = [site.do(status(site.store, f"letter/{number}")).state for number in range(6)]
    assert states == ["due"] * 2 + ["failed"] * 4


def test_nothing_moves_under_the_pointer(browser, site):
    site.settle()
    browser.open(f"{site.url}/failed")
    place = browser.run(_PLACE, "[id^=cause-invoice] button")
    browser.point_at(*place)
    site.do(fail_letters(site.store, range(4)))
    assert "This page has changed" in refreshed(browser, "#notice")
    assert browser.run(_PLACE, "[id^=cause-invoice] button") == place
    browser.point_at(0, 0)
    assert "no stamps" in refreshed(browser, ".reason h2")
    assert browser.text("#notice") == ""


def test_a_page_changes_around_the_pointer_once_that_rests(browser, site):
    site.settle()
    browser.open(f"{site.url}/failed")
    browser.point_at(*browser.run(_PLACE, "[id^=cause-invoice] button"))
    site.do(fail_letters(site.store, [1]))
    assert "no stamps" not in refreshed(browser, "main", after=AT_REST - 1)
    assert "no stamps" in refreshed(browser, "main", after=1)


def test_an_amount_stays_with_a_question_that_somebody_else_has_answered(browser, site):
    site.settle()
    site.do(two_questions(site.store))
    browser.open(f"{site.url}/workflow?id=offer/1")
    browser.type("#question-price [name=value]", "500")
    site.do(site.store.arrive("offer/1", "price", 400))
    site.do(two_questions(site.store))
    assert "Answer" in refreshed(browser, "#question-discount")
    assert (
        browser.run("return document.querySelector('#question-discount [name=value]').value") == ""
    )
    assert "no longer applies" in browser.text("#notice")
    browser.load_by(browser.enter)
    assert "400" in browser.text(".lead")
    assert browser.text("main pre") == "500"
    assert "discount" not in site.do(site.store.checkpointer.load("offer/1"))


def test_the_focus_does_not_pass_to_the_button_that_replaces_its_own(browser, site):
    site.do(start(site.store, "train/1", queue="gpu"))
    browser.open(f"{site.url}/queues")
    browser.run("document.querySelector('#queue-gpu button').focus()")
    site.do(site.store.pause_queue("gpu"))
    assert "Resume" in refreshed(browser, "#queue-gpu button")
    assert browser.run("return document.activeElement.id") == "queue-gpu"


def test_the_list_gets_its_new_rows(browser, site):
    browser.open(f"{site.url}/list")
    browser.type("[name=contains]", "half a wor")
    site.do(fail_letters(site.store, [1]))
    assert "letter/1" in refreshed(browser, ".workflows")
    assert browser.run("return document.activeElement.value") == "half a wor"


@pytest.mark.parametrize("deployment", ["proxy"])
def test_a_deleted_workflow_and_a_stopped_console_say_so(browser, site):
    browser.open(f"{site.url}/workflow?id=refund/8841")
    site.do(delete(site.store, "refund/8841"))
    notice = refreshed(browser, "#notice")
    assert "It has been deleted. There is no workflow 'refund/8841'." in notice
    site.stop()
    assert "cannot be reached" in refreshed(browser, "#notice")  # also if a proxy still answers


def test_a_page_says_that_it_is_logged_out_until_that_is_over(browser):
    refusals = []

    def with_login(console):
        async def app(scope, receive, send):
            await (refusals[0] if refusals else console)(scope, receive, send)

        return app

    with served(with_login) as shop:
        browser.open(f"{shop.url}/overview")
        refusals.append(PlainTextResponse("Log in"))
        assert "logged out" in refreshed(browser, "#notice")
        refusals.clear()
        assert refreshed(browser, "#notice") == ""


def test_an_error_of_the_script_is_shown_and_fails_a_test(browser, site):
    browser.open(f"{site.url}/overview")
    said = browser.run("""
        const working = countOn;
        countOn = () => distance(1n);
        return refresh().then(() => {
          countOn = working;
          return document.getElementById("notice").innerText;
        });
    """)
    assert "The refresh has failed" in said
    with pytest.raises(AssertionError, match="the page's script has failed"):
        browser.complaints()
