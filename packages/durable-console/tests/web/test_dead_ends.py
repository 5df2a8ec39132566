"""In a browser, a search, a refusal and a wrong address each lead on.

With DURABLE_SCREENSHOTS set to a folder, it leaves pictures there.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from browser import MISSING
from durable_flow.runtime import cancel, start, status

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(MISSING), reason=MISSING),
]

DJANGO_SITE = Path(__file__).parents[1] / "support" / "django_site.py"
ENTER = "\ue007"


def send(browser, selector, text):
    """Replaces the text of an input, and presses Enter."""
    browser.run("document.querySelector(arguments[0]).value = ''", selector)
    browser.load_by(lambda: browser.type(selector, text + ENTER))


def follow(browser, selector):
    browser.load_by(lambda: browser.click(selector))


def keep_picture(browser, name):
    if folder := os.environ.get("DURABLE_SCREENSHOTS"):
        browser.picture(Path(folder, f"{name}.png"))


def test_the_first_field_finds_a_key_an_id_and_a_name(browser, site):
    browser.open(f"{site.url}/list")
    for typed in "8841", " 'Refund/8841' ", "refund":
        send(browser, "[role=search] input", typed)
        assert "refund/8841" in browser.text(".workflows")
        assert "invoice" not in browser.text(".workflows")
    keep_picture(browser, "find-list")

    browser.open(f"{site.url}/failed")
    for typed, title in ("invoice", "3 workflows"), (" invoice/3 ", "1 workflow"), ("6", "1 work"):
        send(browser, "[role=search] input", typed)
        assert browser.text("h1").startswith(title)
    keep_picture(browser, "find-failed")
    send(browser, "[role=search] input", "invoice/4")
    follow(browser, "#elsewhere")
    assert "finished invoice/4" in browser.text(".workflows")


def test_the_overview_leads_to_all_questions(browser, site):
    for number in range(9):
        site.do(start(site.store, f"contract/{number}"))
    site.settle()
    browser.open(f"{site.url}/overview")
    follow(browser, "#answers a[href^=list]")
    assert browser.run("return document.querySelectorAll('.workflows a[href^=work]').length") == 11
    assert "refund/8841" in browser.text(".workflows")  # which has a timeout, and so sleeps
    assert "subscription" not in browser.text(".workflows")


@pytest.mark.parametrize("deployment", ["redis"])
def test_a_fork_is_refused_until_its_id_can_run(browser, site):
    browser.open(f"{site.url}/workflow?id=invoice/1")
    browser.click("#row-step-sent summary")
    send(browser, "#row-step-sent [name=new]", "1b")
    assert browser.text(".lead").startswith("New id: no worker could run 1b")
    keep_picture(browser, "fork-refused")
    send(browser, "[name=new]", " invoice/1b ")
    assert "It repeats 'sent'." in browser.confirm()
    assert browser.text("h1") == "invoice/1b"
    site.settle()
    assert site.do(status(site.store, "invoice/1b")).state == "finished"


@pytest.mark.parametrize("said", ["was answered before", "is being cancelled (sold out)"])
def test_an_answer_is_offered_again_only_while_it_can_count(browser, site, said):
    browser.open(f"{site.url}/workflow?id=contract/lena")
    send(browser, ".choices [name=value][required]", '"Lena')
    assert browser.text("main button") == "Send"
    if "cancelled" in said:
        site.do(cancel(site.store, "contract/lena", "sold out"))
    else:
        site.do(site.store.arrive("contract/lena", "signed", False))
    send(browser, "[name=value]", '"Lena"')
    assert said in browser.text(".lead")
    assert (browser.text("main button"), browser.text("main pre")) == ("", '"Lena"')
    keep_picture(browser, "answer-refused")
    follow(browser, "#back")
    assert browser.text("h1") == "contract/lena"


@pytest.mark.parametrize("deployment", ["proxy"])
def test_a_wrong_address_has_the_menu_and_its_style(browser, site):
    for address in "workflow/invoice/3", "a/b%2Fc", "cancel":
        browser.open(f"{site.url}/{address}")
        assert browser.run("return document.styleSheets[0].cssRules.length")
        follow(browser, "nav a[href=failed]")
        assert browser.text("h1") == "3 workflows failed"


@pytest.fixture
def django_site(tmp_path):
    command = [sys.executable, "-P", DJANGO_SITE, tmp_path / "db.sqlite3"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            yield server.stdout.readline().strip()
        finally:
            server.kill()


def test_a_form_after_the_end_of_a_django_session_says_that_nothing_was_done(django_site, browser):
    def log_in():
        assert "the shop" not in browser.run("return document.documentElement.outerHTML")
        browser.type("[name=username]", "ada")
        send(browser, "[name=password]", "ada")

    browser.open(f"{django_site}/durable/workflow?id=order/1")
    log_in()
    browser.forget_cookies()
    follow(browser, "[action=cancel] button")
    log_in()
    assert browser.text(".lead").startswith("Nothing was done")
    assert "Overview" in browser.text("nav")
    keep_picture(browser, "logged-out")
    follow(browser, "#back")
    assert (browser.text("h1"), browser.text(".lead .state")) == ("order/1", "due")
