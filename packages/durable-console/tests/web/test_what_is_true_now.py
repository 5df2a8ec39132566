"""The pages of schedules, queues, workers and limits follow each store, in a real browser."""

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from browser import MISSING
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, start, start_many, workflows
from durable_flow.schedule import schedule, stop_backfill
from little_shop import BODIES

pytestmark = [pytest.mark.skipif(bool(MISSING), reason=MISSING), pytest.mark.slow]

ENTER = "\ue007"
HOUR = timedelta(hours=1)
MARCH = datetime(2020, 3, 1, tzinfo=UTC)


async def load(run: Run) -> None:
    await run.awaiting("done", bool)


def work(site):
    site.do(Worker(site.store, name="web-2", log_messages=False).settle({**BODIES, "load": load}))


def press(browser, selector):
    browser.load_by(lambda: browser.click(selector))


def check_on_a_phone(browser, name):
    for width in 390, 1_200:
        browser.look(width, 900, "light")
        assert browser.run("return document.documentElement.scrollWidth") <= width
        if folder := os.environ.get("DURABLE_SCREENSHOTS"):
            browser.picture(Path(folder, f"{name}-{width}.png"))


@pytest.mark.parametrize("deployment", ["redis"])
def test_a_trigger_is_shown_until_its_run_begins(browser, site):
    site.do(schedule(site.store, "load", "@yearly", overlap="skip"))
    site.do(site.store.pause_queue("default"))
    browser.open(f"{site.url}/schedules")
    assert "Overlap skip" in browser.text(".entry .facts")
    press(browser, "[action=trigger-schedule] button")
    assert "and has not begun. The queue default is paused." in browser.text(".entry")
    check_on_a_phone(browser, "trigger")
    assert browser.text("[action=trigger-schedule] button:disabled") == "Trigger now"
    assert "was triggered before, and has not begun" in browser.text("#no-trigger-load")
    browser.open(f"{site.url}/overview")
    assert "load waits, because the queue default is paused" in browser.text(".pending")
    check_on_a_phone(browser, "overview")

    browser.open(f"{site.url}/schedules")
    press(browser, "[action=resume-queue] button")
    work(site)
    browser.wait(lambda: not browser.text(".pending"), lambda: "the end of the wait")
    assert len(site.do(workflows(site.store, prefix="load/"))) == 1


@pytest.mark.parametrize("deployment", ["postgres"])
def test_a_backfill_counts_what_it_starts_and_a_stop_what_it_drops(browser, site):
    def backfill():
        browser.click(".entry summary")
        browser.type("[name=since]", "2020-03-01")
        browser.load_by(lambda: browser.type("[name=until]", f"2020-03-02 13:00{ENTER}"))
        question = browser.text("#question-load")
        press(browser, "#question-load button")
        return question

    site.do(schedule(site.store, "load", "0 * 1,2 3 *", overlap="queue"))
    existing = {f"load/{(MARCH + hours * HOUR).isoformat()}": None for hours in range(4, 12)}
    site.do(start_many(site.store, existing))
    browser.open(f"{site.url}/schedules")
    press(browser, "[action=pause-schedule] button")
    assert "starts 30 runs" in backfill()
    assert "30 queued" in browser.text(".entry .facts")
    work(site)
    browser.wait_for(".pending", "has yet to start 29 runs")
    check_on_a_phone(browser, "backfill")
    press(browser, "[action=stop-backfill-schedule] button")
    assert "They have yet to start 29 runs" in browser.confirm()
    work(site)
    browser.wait_for(".note", "dropped 29 runs")
    assert browser.run("return location.search") == ""

    with browser.manual_clock():  # so that the page keeps its button
        backfill()
        assert browser.text(".note") == ""
        site.do(stop_backfill(site.store, "load"))
        browser.advance(1_000)
        press(browser, "[action=stop-backfill-schedule] button")
    assert "nothing was stopped" in browser.text("main").lower()


@pytest.mark.parametrize("deployment", ["redis"])
def test_a_silent_worker_is_late_and_then_gone(browser, site, monkeypatch):
    work(site)  # whose poll is older than the heartbeat
    site.do(site.store.announce("web-2", 4, None, HOUR))
    browser.open(f"{site.url}/workers?queue=default")
    assert browser.text(".entry h2") == "web-2 active"
    monkeypatch.setattr("durable_console._service.fleet.workers._OVERDUE", timedelta(0))
    browser.wait_for(".entry h2 .alarm-text", "late")
    check_on_a_phone(browser, "workers")
    browser.open(f"{site.url}/queues")
    assert browser.text("#queue-default h2") == "default late heartbeat"

    site.do(site.store.announce("web-2", 4, None, timedelta(0)))
    (profile,) = site.do(site.store.roster())
    browser.open(f"{site.url}/queues")
    seen = browser.run("return document.querySelector('#queue-default a time').dateTime")
    assert datetime.fromisoformat(seen) == profile.at


def test_a_limit_shows_its_size(browser, site):
    def look() -> None:
        browser.open(f"{site.url}/limits")

    async def page(run: Run) -> None:
        await run.step("scan", look, limit=Limit("ocr", at_once=5, per_hour=100))

    site.do(start(site.store, "page/1"))
    with browser.manual_clock():  # so that the page stays as it was during the step
        site.do(Worker(site.store, log_messages=False).settle({**BODIES, "page": page}))
    assert "1 of 100 slots taken" in browser.text("main")
    assert "1 of 5 slots taken page/1 step scan" in browser.text("main")
    check_on_a_phone(browser, "limits")
