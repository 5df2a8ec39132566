"""At a phone's width, no text is printed over another, or outside the window.

With DURABLE_SCREENSHOTS set to a folder, it leaves a picture of each page there.
"""

import os
import re
from datetime import timedelta
from pathlib import Path

import pytest
from served import EVERY_PAGE, fill_every_page, served

from browser import MISSING
from durable_conformance.clock import ManualClock
from durable_flow.runtime import Worker, start

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(MISSING), reason=MISSING),
    pytest.mark.usefixtures("manual_page_clock"),
]

_OVERPRINTS = """
for (const details of document.querySelectorAll("details")) details.open = true;
const grow = (selector, text) => document.querySelectorAll(selector).forEach((one) => {
  one.lastChild.data = text;
});
grow(".reason > b, .tiles b, .tabs b, #top nav b", "1\\u202f234\\u202f567");
grow(".names td.number > a:not(:has(time))", "~123\\u202f456");
grow("li > .state:has(svg)", "cancelling");
grow(".ruler .middle:not(.dim)", "45 min");
const pieces = [];
const texts = document.createTreeWalker(document.getElementById("page"), NodeFilter.SHOW_TEXT);
while (texts.nextNode()) {
  const node = texts.currentNode;
  if (!node.data.trim() || !node.parentElement.checkVisibility()) continue;
  const range = new Range();
  range.selectNode(node);
  for (let {left, right, top, bottom} of range.getClientRects()) {
    for (let around = node.parentElement; around; around = around.parentElement) {
      if (getComputedStyle(around).overflow == "visible") continue;
      const clip = around.getBoundingClientRect();
      [right, bottom] = [Math.min(right, clip.right), Math.min(bottom, clip.bottom)];
    }
    pieces.push({node, text: node.data, left, right, top, bottom});
  }
}
const overlap = (a, b) => a.node != b.node &&
  Math.min(a.right, b.right) - Math.max(a.left, b.left) > 1 &&
  Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 5;
return pieces.flatMap((one, place) => [
  ...(one.left < 0 || one.right > 390 ? [[one.text, "the edge"]] : []),
  ...pieces.slice(0, place).filter((other) => overlap(one, other))
    .map((other) => [one.text, other.text]),
]);
"""


async def pause_often(store, clock):
    """Leaves a run whose time axis has many folds."""

    async def teach() -> None:
        clock.advance(timedelta(milliseconds=20))

    async def course(run):
        for lesson in range(8):
            await run.step(f"lesson {lesson}", teach)
            await run.awaiting(f"passed {lesson}", bool)

    await start(store, "course/1")
    for lesson in range(8):
        await Worker(store).settle({"course": course})
        clock.advance(timedelta(minutes=45))
        await store.arrive("course/1", f"passed {lesson}", True)


@pytest.fixture
def site():
    """The layout of a time axis depends on how long things took, so the clock is a manual one."""
    clock = ManualClock()
    with served(clock=clock) as shop:
        shop.do(pause_often(shop.store, clock))
        shop.do(fill_every_page(shop.store))
        yield shop


def test_nothing_overprints(browser, site):
    browser.look(390, 844, "light")
    found = {}
    for page in (*EVERY_PAGE, "workflow?id=course/1", "list?contains=ann&before=soon"):
        browser.open(f"{site.url}/{page}")
        if overprints := browser.run(_OVERPRINTS):
            found[page] = overprints
        if folder := os.environ.get("DURABLE_SCREENSHOTS"):
            browser.picture(Path(folder, re.sub(r"\W", "-", page) + ".png"))
    assert not found, str(found)

    browser.open(f"{site.url}/workflow?id=course/1")
    assert browser.run("return document.querySelectorAll('.ruler .middle:not(.dim)').length")
    browser.run("document.querySelector('h1').style.marginBottom = '-1em'")
    assert browser.run(_OVERPRINTS), "the check finds an overprint if there is one"
