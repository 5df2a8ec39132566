"""In a real browser, the built manual shows all its code, and its menu and search find things."""

import re
import shutil
import subprocess
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from browser import MISSING, chromium

ROOT = Path(__file__).parents[2]

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(MISSING), reason=MISSING),
    pytest.mark.skipif(not shutil.which("uv"), reason="`.ci/docs` needs uv on the PATH"),
    pytest.mark.skipif(not shutil.which("flock"), reason="the build takes a lock with flock"),
]

# The ranking counts only headings, menu entries and text, so those are what to change.
FIRST_PAGES = {
    "rate limit": "/how-to/rate-limits/",
    "cron": "/how-to/schedules/",
    "saga": "/how-to/sagas/",
    "retry": "/how-to/retries/",
    "timeout": "/how-to/steps/",
    "signal": "/how-to/messages/",
    "approval": "/how-to/messages/",
    "idempotency": "/guide/03-how-it-resumes/",
    "exactly-once": "/how-to/exactly-once/",
    "versioning": "/how-to/versioning/",
    "Django": "/how-to/django/",
    "CLI": "/reference/cli/",
}

# The theme draws its search dialog in a shadow root.
DIALOG = "[...document.body.children].find(element => element.shadowRoot)?.shadowRoot"
HAS_FOCUS = f"return {DIALOG}?.activeElement?.tagName === 'INPUT'"
FIRST_PAGE = f"return {DIALOG}.querySelector('a[role=option]')?.pathname"
BACKSPACE = "\ue003"

# Puts another page's article into the column. Opening the page would build the search index again.
SHOW = """
    const request = new XMLHttpRequest()
    request.open('GET', arguments[0], false)
    request.send()
    const page = new DOMParser().parseFromString(request.responseText, 'text/html')
    document.querySelector('article').innerHTML = page.querySelector('article').innerHTML
"""
# With the wrapping of `docs/site.css` turned off for Python, whose lines have to fit as they are.
CUT_OFF = """
    document.querySelectorAll('article details').forEach(details => details.open = true)
    document.querySelectorAll('.language-python:not(.doc-signature) pre > code')
        .forEach(code => code.style.whiteSpace = 'pre')
    const edge = document.querySelector('article').getBoundingClientRect().right + 1
    return [...document.querySelectorAll('article pre > code')]
        .filter(code => code.scrollWidth > code.clientWidth
            || code.getBoundingClientRect().right > edge)
        .map(code => code.textContent.slice(0, 60))
"""
MENU = """
    const links = [...document.querySelectorAll('.md-nav--primary a')]
    return links.find(link => link.textContent.trim() === arguments[0]).href
"""
IS_IN_MENU = """
    const links = [...document.querySelectorAll('.md-nav--primary a')]
    return links.find(link => link.textContent.trim() === arguments[0])
        .checkVisibility({visibilityProperty: true})
"""
TABS = "return [...document.querySelectorAll('.md-tabs a')].map(tab => tab.textContent.trim())"
OPENING = "return document.querySelector('.doc-object').innerText"
HEADINGS = "return [...document.querySelectorAll('.doc-heading')].map(heading => heading.id)"


def is_site_current():
    """Returns whether `.ci/docs` has run since the last change of a file, as it has in CI."""
    written_last = ROOT / "site" / "llms-full.txt"
    if not written_last.exists():
        return False
    names = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    files = [ROOT / name for name in names if name]
    built_at = written_last.stat().st_mtime
    return all(file.exists() and file.stat().st_mtime < built_at for file in files)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    built = tmp_path_factory.mktemp("site")
    build = "true" if is_site_current() else ".ci/docs"
    # Every process of the test run builds in the same folder.
    command = ["flock", ".ci", "sh", "-c", f'{build} && cp -R site/. "$0"', built]
    subprocess.run(command, cwd=ROOT, check=True)
    handler = partial(SimpleHTTPRequestHandler, directory=built)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.fixture(scope="module")
def browser():
    with chromium() as given:
        yield given


def first_page(browser, term):
    """Search for a term, and return the path of its first result.

    Results stay until the next ones arrive, and nothing tells which query they are for. So this
    waits for an empty list, and then pastes the term: typing would search for each prefix.
    """
    browser.run(f"{DIALOG}.querySelector('input').select()")
    browser.press(BACKSPACE)
    browser.wait(lambda: not browser.run(FIRST_PAGE), lambda: "an empty list of results")
    browser.run("document.execCommand('insertText', false, arguments[0])", term)
    browser.wait(lambda: browser.run(FIRST_PAGE), lambda: f"results for {term!r}")
    return browser.run(FIRST_PAGE)


def test_the_usual_terms_find_their_pages_first(site, browser):
    browser.look(1300, 900, "light")
    browser.open(site)
    browser.wait(
        lambda: browser.run(f"return !!{DIALOG}?.querySelector('input')"), lambda: "the dialog"
    )
    browser.click(".md-search__button")
    browser.wait(lambda: browser.run(HAS_FOCUS), lambda: "the focus in the search field")
    found = {term: first_page(browser, term) for term in FIRST_PAGES}
    assert found == FIRST_PAGES


def test_no_block_of_code_is_cut_off_at_1400_pixels(site, browser):
    cut_off = []
    browser.look(1400, 900, "light")
    browser.open(f"{site}how-to/jobs/")  # a page with both sidebars
    for page in sorted((ROOT / "docs").rglob("*.md")):
        if not re.search("```|:::", page.read_text("utf-8")):
            continue
        path = page.relative_to(ROOT / "docs").with_suffix("").as_posix()
        browser.run(SHOW, site if path == "index" else f"{site}{path}/")
        cut_off += [(path, code) for code in browser.run(CUT_OFF)]
    assert cut_off == []


def test_the_menu_shows_only_the_pages_of_its_tab(site, browser):
    browser.look(1400, 900, "light")
    browser.open(site)
    assert browser.run(TABS) == ["Guide", "In depth", "Operate", "Reference", "Implementers"]
    assert browser.run(IS_IN_MENU, "12. Changing code")
    assert not browser.run(IS_IN_MENU, "Rate limits")


def test_the_internals_are_only_in_the_menu_for_implementers(site, browser):
    browser.look(1400, 900, "light")
    browser.open(f"{site}reference/api/")
    assert browser.run(IS_IN_MENU, "Benchmarks")
    assert not browser.run(IS_IN_MENU, "Store contract")
    browser.open(f"{site}implementers/hooks/")
    assert browser.run(IS_IN_MENU, "Store contract")


def test_simulate_comes_first_on_its_page(site, browser):
    browser.open(f"{site}reference/tools/")
    module, first, *_ = browser.run(HEADINGS)
    assert first == f"{module}.simulate"


def test_the_menu_leads_from_a_task_to_its_reference(site, browser):
    browser.look(1400, 900, "light")
    browser.open(f"{site}reference/api/")
    for kind, entry in ("job", "Jobs and schedules"), ("workflow", "Workflows and steps"):
        browser.open(browser.run(MENU, entry))
        assert re.match(rf"@{kind}\W+Declares a {kind}", browser.run(OPENING))
        assert not re.search(r"Returns:\s+Type\s+Description\s+object", browser.run(OPENING))
    assert "durable_flow.saga.Saga" in browser.run(HEADINGS)
    assert "durable_core.Retry" in browser.run(HEADINGS)


def test_the_entity_decorator_has_one_heading_and_no_private_names(site, browser):
    browser.look(1400, 900, "light")
    browser.open(f"{site}reference/entity-api/")
    decorator, following, *_ = browser.run(HEADINGS)
    text = browser.text("article")
    assert decorator == "durable_flow.entities.EntityDecorator.__call__"
    assert following == "durable_flow.entities.Entity"
    assert re.findall(r"\b_[A-Z]\w+|TimersOf", text) == []
