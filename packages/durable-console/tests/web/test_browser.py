"""The console in a real browser."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Generator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

import busy_shop
import pytest
from outage import Outage
from served import served

import durable_core
import durable_flow.runtime
import little_shop
from browser import MISSING, Browser
from durable_console._service.run_history import run_search
from durable_flow.jobs._records.ids import new_key
from durable_flow.runtime import Worker, start, start_many

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(MISSING), reason=MISSING)]

ENTER = "\ue007"
DOWN = "\ue015"
END = "\ue010"
FITS = "return document.documentElement.scrollWidth <= document.body.clientWidth"
FINISHED = ".tiles a[href$=finished] b"


def test_a_page_follows_the_store_and_an_answer_is_typed_into_it(browser: Browser) -> None:
    """Counts change without a reload, Enter sends what was typed, and nothing breaks the strict
    policy.
    """
    with served() as shop:
        browser.open(f"{shop.url}/overview")
        assert browser.text("h1") == "3 workflows need attention"
        assert browser.text(FINISHED) == "11"
        shop.settle()
        browser.wait_for(FINISHED, "12")

        shop.do(start(shop.store, "contract/ada"))
        shop.do(shop.store.arrive("contract/ada", "signed", True))
        shop.settle()  # so that there is a button as well, which Enter must not press
        browser.open(f"{shop.url}/workflow?id=contract/lena")
        assert browser.text(".choices button") == "true"
        browser.type(".choices input[name=value][required]", f"false{ENTER}")
        browser.wait_for(".state", "due")
        shop.settle()
        browser.wait_for(".lead", "finished")
        assert browser.text(".halves pre") == "false"
        assert browser.complaints() == []


@contextmanager
def process(*command: str) -> Generator[subprocess.Popen[str]]:
    """A process that is killed at the end, if nobody did that before."""
    with subprocess.Popen([sys.executable, *command], stdout=subprocess.PIPE, text=True) as running:
        try:
            yield running
        finally:
            running.kill()


def test_the_page_that_the_command_opens_logs_the_browser_in(browser: Browser, shop: str) -> None:
    script = "import click, durable_console._cli as cli; click.launch = click.echo; cli.main()"
    with process("-c", script, "console", shop, "--port", "0", "--open") as console:
        assert console.stdout is not None
        address, _, page = (console.stdout.readline().strip() for _ in range(3))
        site = address.partition("?")[0]
        browser.open(f"{site}overview")
        assert "?token=" in browser.text("body")
        browser.open(Path(page).as_uri())
        browser.wait(lambda: browser.text(FINISHED), lambda: f"more than {browser.text('body')!r}")
        assert browser.run("return location.href") == f"{site}overview"
        browser.open(f"{site}list")
        assert "refund/8841" in browser.text("main")
        console.send_signal(signal.SIGINT)  # so that it removes the page
        console.wait()


def test_an_open_page_shows_that_a_worker_died_and_another_one_went_on(
    browser: Browser, tmp_path: Path
) -> None:
    """The command serves a file that worker processes work on.

    One of them is killed in the middle of a step.
    """
    url, flag = f"sqlite:///{tmp_path / 'shop.db'}", tmp_path / "still"
    flag.touch()

    async def begin() -> None:
        async with durable_core.open(url) as durable:
            await start(durable, "report/1", str(flag))

    asyncio.run(begin())
    with process("-m", "durable_console", "console", url, "--port", "0") as console:
        assert console.stdout is not None
        address = console.stdout.readline().strip()
        browser.open(f"{address.replace('/?', '/workflow?')}&id=report/1")
        assert "due" in browser.text(".lead")
        with process(little_shop.__file__, url, "first") as first:
            browser.wait_for(".lead", "running in step joined for")
            browser.wait_for(".chart", "joined")
            browser.click("#row-step-books%20closed summary".replace("%", "\\%"))
            first.send_signal(signal.SIGKILL)
            first.wait()
        with process(little_shop.__file__, url, "second"):
            browser.wait_for(".lead", "on second")
            flag.unlink()
            browser.wait_for(".lead", "finished")
        browser.wait_for(".lead", "interrupted at least once")
        assert "second" in browser.text(".ruler")
        assert browser.text("details[open] .value") == "all", "what a person has opened stays open"
        assert browser.complaints() == []


def test_five_thousand_steps_a_keyboard_and_a_phone(browser: Browser) -> None:
    """Every view fits a narrow window in both schemes, opens quickly, and can be used without a
    mouse.
    """
    views = [
        "overview",
        "list",
        "failed",
        "workflow?id=crawl/shop",
        "workflow?id=refund/8841",
        "workflow?id=invoice/3",
    ]
    with served() as shop:
        shop.do(shop.store.arrive("crawl/shop", "input", 5_000))
        shop.settle()
        for view in views:
            browser.look(390, 844, "light")
            browser.open(f"{shop.url}/{view}")
            for width, scheme in (390, "light"), (390, "dark"), (800, "dark"), (1_200, "light"):
                browser.look(width, 844, scheme)
                assert browser.run(FITS), (view, width)
        browser.open(f"{shop.url}/workflow?id=crawl/shop")
        assert "5\N{NARROW NO-BREAK SPACE}000" in str(
            browser.run("return document.querySelector('.facts').innerText")
        )
        assert browser.run("return document.querySelectorAll('*').length < 1000")
        browser.open(f"{shop.url}/workflow?id=invoice/1")
        for _ in range(20):
            browser.press("\ue004")  # Tab
            if browser.run("return document.activeElement.matches('.chart summary')"):
                break
        browser.press(ENTER)
        browser.wait_for("details[open] .value", "invoices/1.pdf")
        assert browser.complaints() == []


def test_the_management_views_fit_every_window(browser: Browser) -> None:
    """With DURABLE_SCREENSHOTS set to a folder, it leaves a picture of each there."""
    views = {
        "overview": ("overview", "The queue gpu has no worker"),
        "search": ("list?contains=video", "in step render for"),
        "start": ("start", "Start a workflow"),
        "bulk": ("bulk?action=delete&state=failed", "Delete 6 workflows"),
        "jobs": ("jobs", "Done: requested the cancellation of 1 workflow"),
        "parent": ("workflow?id=order/1", "2 waiting, 1 finished"),
        "tree": ("tree?id=order/1", "3 descendants"),
        "running": ("workflow?id=video/1", "in step render for"),
        "limited": ("workflow?id=video/2", "rate limit in step render"),
        "schedules": ("schedules", "Europe/Berlin"),
        "queues": ("queues", "1 queue has no worker"),
        "limits": ("limits", "1 of 1 slot taken"),
    }
    folder = os.environ.get("DURABLE_SCREENSHOTS")
    with served() as shop:
        shop.settle()
        shop.do(busy_shop.fill(shop.store))
        rendering = AsyncExitStack()
        shop.do(rendering.enter_async_context(busy_shop.rendering(shop.store)))
        try:
            browser.open(f"{shop.url}/bulk?action=cancel&prefix=subscription/")
            browser.click("form button")
            browser.wait_for("main", "Done")
            for name, (path, text) in views.items():
                browser.look(390, 700, "light")
                browser.open(f"{shop.url}/{path}")
                for width, scheme in (390, "light"), (1_200, "dark"):
                    browser.look(width, 700, scheme)
                    assert text in browser.text("main")
                    assert browser.run(FITS), (name, width)
                    if folder:
                        browser.picture(Path(folder, f"{name}-{scheme}-{width}.png"))
        finally:
            shop.do(rendering.aclose())
        assert browser.complaints() == []


def test_an_operator_starts_finds_and_deletes_and_pauses(browser: Browser) -> None:
    with served() as shop:
        shop.settle()
        shop.do(busy_shop.fill(shop.store))
        browser.look(1_200, 900, "light")
        browser.open(f"{shop.url}/list")
        browser.click(".titled a")
        browser.wait_for("h1", "Start a workflow")
        browser.type("[name=workflow]", "note/new")
        browser.type("[name=value]", "{'seats': 2}")
        browser.type("[name=tag]", f"batch=7{ENTER}")
        browser.wait_for(".halves", '{"seats": 2}')
        browser.click(".tags a")
        browser.wait_for(".workflows", "note/new")
        browser.click(".bulk a[href*=delete]")
        browser.wait_for("h1", "Delete 1 workflow (1 due)?")
        browser.click("form button")
        browser.wait_for("main", "Done: deleted 1 workflow")

        browser.open(f"{shop.url}/queues")
        browser.click("#queue-gpu button")
        browser.wait_for("#queue-gpu", "paused")
        browser.click("#queue-gpu button")
        browser.wait_for("#queue-gpu", "no worker")

        browser.open(f"{shop.url}/schedules")
        browser.click("[action=pause-schedule] button")
        browser.wait_for(".entry h2", "paused")
        browser.click("[action=trigger-schedule] button")
        browser.wait_for(".pending", "A run was triggered")
        browser.click(".entry summary")
        browser.type("[name=since]", "2020-01-01")
        browser.type("[name=until]", f"2020-06-01{ENTER}")
        browser.wait_for("#question-report", "The backfill starts 1 run")
        browser.click("#question-report button")
        browser.wait_for(".pending", "The backfill has yet to start 1 run")
        shop.do(Worker(shop.store).settle(busy_shop.BODIES))
        assert len(shop.do(shop.store.workflows(prefix="report/"))) == 3
        assert browser.complaints() == []


def test_a_file_name_leads_to_its_run(browser: Browser, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_search, "_MOST_READ", 200)
    monkeypatch.setattr(run_search, "_SECONDS", 600)
    uploads = {f"scan/{new_key()}": {"path": f"/in/Größe {rank}.pdf"} for rank in range(300)}
    with served() as shop:
        shop.do(start_many(shop.store, uploads))
        browser.open(f"{shop.url}/runs?name=scan")
        browser.type("[name=search]", f" größe 7.PDF{ENTER}")
        browser.wait_for("#reach", "No match in 200 runs")
        browser.click("#go-on")
        browser.wait_for("#reach", "1 match in 100 more runs")
        browser.click(".history li > a")
        browser.wait_for(".value", "/in/Größe 7.pdf")
        assert browser.text("h1") == list(uploads)[7]


def test_a_result_is_supplied(browser, site, caplog):
    outage = Outage(site.store)
    site.do(outage.fail("lost/1", cut_off=["pay"]))
    for value, selector, answer in ("4711", ".lead", 'as "4711"'), ('"4711"', ".lead", "due"):
        browser.open(f"{site.url}/workflow?id=lost/1")
        browser.type("[action=supply] [name=value]", value)
        browser.click("[action=supply] button")
        if answer == "due":
            assert "The result of 'pay': \"4711\"" in browser.confirm()
        browser.wait_for(selector, answer)
    assert all("400" in complaint for complaint in browser.complaints())
    site.do(outage.work())
    assert site.do(durable_flow.runtime.result(site.store, "lost/1")).value == "4711"
    assert "supply workflow='lost/1' step='pay': accepted" in caplog.text
    assert not any("4711" in line for line in caplog.messages if ": supply " in line)


@pytest.mark.parametrize(
    ("page", "form"),
    [("bulk?action=retry&", "[action=bulk]"), ("failed?", "[action=revive-group]")],
)
def test_the_first_button_of_a_bulk_retry_is_the_safe_one(browser, site, caplog, page, form):
    outage = Outage(site.store)
    site.do(outage.fail("shipment/1"))
    site.do(outage.fail("refunding_order/2", "shipment/2"))
    outage.down.clear()

    def press(button, label, workflow):
        browser.open(f"{site.url}/{page}name=shipment")
        assert label in browser.text(f"{form} {button}")
        browser.click(f"{form} {button}")
        if button == "button.danger":
            assert "Force the retry" in browser.confirm()
        browser.wait(lambda: site.do(outage.state(workflow)) == "due", lambda: "no retry")
        site.do(outage.work())

    press("button", "without a caution", "shipment/1")
    browser.wait_for("main", "left out 1 with a caution")
    assert outage.done == ["refund", "ship"]
    assert "force=" not in caplog.text
    press("button.danger", "anyway …", "shipment/2")
    assert outage.done == ["refund", "ship", "ship"]


def test_the_fork_of_a_declined_step_is_among_the_other_options(browser, site):
    outage = Outage(site.store)

    async def declared(run):
        await run.step("ship", outage.call, "ship", failures=(ConnectionError,))

    outage.functions["declared"] = declared
    site.do(outage.fail("declared/1"))
    outage.down.clear()
    browser.open(f"{site.url}/workflow?id=declared/1")
    assert "Fork" not in browser.text("#recovery")
    browser.click("#alternatives summary")
    browser.click("#recovery [action=fork] button")
    browser.confirm()
    browser.wait_for("h1", "declared/1-2")
    site.do(outage.work())
    assert outage.done == ["ship"]


def test_a_refused_result_stays_in_its_form(browser, site):
    outage = Outage(site.store)
    site.do(outage.fail("lost/1", cut_off=["pay"]))
    browser.open(f"{site.url}/workflow?id=lost/1")
    assert "a text in double quotes" in browser.text("[action=supply]")
    top = "return document.querySelector(arguments[0]).getBoundingClientRect().top"
    assert browser.run(top, "#recovery") < browser.run(top, "#trace")
    browser.type("[action=supply] [name=value]", f'"<b>ch_123{ENTER}')
    browser.wait_for(".lead", "Nothing was recorded")
    assert "shell" not in browser.text(".lead")
    assert browser.run("return document.forms[0].value.value") == '"<b>ch_123'
    browser.type("[name=value]", f'{END}"{ENTER}')
    browser.confirm()
    browser.wait_for(".lead", "due")
    site.do(outage.work())
    assert site.do(durable_flow.runtime.result(site.store, "lost/1")).value == "<b>ch_123"


def test_a_refused_start_stays_in_its_form(browser, site):
    browser.open(f"{site.url}/start")
    browser.type("[name=workflow]", "report/7")
    browser.type("[name=value]", "[1,\n2")
    browser.click("[action=start] button")
    browser.wait_for("h1", "The request failed")
    has_focus = "return document.activeElement.name == 'value'"
    browser.wait(lambda: browser.run(has_focus), lambda: "the focus in the wrong field")
    browser.type("[name=value]", f"{DOWN}{END}]")
    browser.click("[action=start] button")
    browser.wait_for("h1", "report/7")
    assert site.do(site.store.checkpointer.load("report/7"))["input"] == [1, 2]


def test_the_unsafe_retry_of_a_cause_comes_second_and_keeps_the_filter(browser, site):
    outage = Outage(site.store)
    site.do(outage.fail("lost/1", cut_off=["pay"]))
    query = "?since=2h&reason=cut+off&name=lost"
    browser.open(f"{site.url}/failed{query}")
    assert browser.run("return document.querySelector('.reason button').disabled")
    browser.click(".reason button.danger")
    browser.confirm()
    browser.wait_for("h1", "None failed")
    assert browser.run("return location.search").startswith(f"{query}&retry=")


@pytest.mark.parametrize("deployment", ["postgres"])
def test_a_batch_is_finished_without_a_declined_child(browser, site):
    outage = Outage(site.store)

    async def parcel(run):
        service = "ship" if await run.input(int) == 1 else "mail"
        await run.step("send", outage.call, service, failures=(ConnectionError,))

    outage.functions["parcel"] = parcel
    site.do(outage.fail("mixed_batch/1", 3))
    browser.open(f"{site.url}/workflow?id=mixed_batch/1")
    browser.click("#recovery a")
    browser.wait_for("h1", "parcel/")
    browser.click("#actions [action=cancel] button")
    browser.confirm()
    browser.wait_for(".lead", "cancellation requested")
    site.do(outage.work())
    browser.wait_for("#parent-to-retry", "how it can go on")
    browser.click("#parent-to-retry a")
    browser.wait_for("#recovery", "The value is null")
    browser.type("[action=supply] [name=value]", f"null{ENTER}")
    browser.confirm()
    browser.wait_for("#recovery [action=revive]", "Retry")
    browser.click("#recovery [action=revive] button")
    browser.wait_for(".lead", "due")
    site.do(outage.work())
    assert site.do(outage.state("mixed_batch/1")) == "finished"
    assert browser.complaints() == []
