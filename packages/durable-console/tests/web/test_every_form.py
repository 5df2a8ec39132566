"""Lists every form of the console: one that forces, drops work or is final has to ask first."""

import html
import re
from datetime import timedelta
from typing import NamedTuple

import pytest
from deploys import Deploys
from desk import Desk, text_of
from outage import Outage
from served import EVERY_PAGE, fill_every_page

from asking import ask, hidden_fields
from durable_console._web import Site
from durable_flow.runtime import cancel, start, workflows
from durable_flow.schedule import backfill, schedule
from little_shop import fill

ONE_PRESS = {
    *("start", "answer", "revive", "revive-group", "count-backfill-schedule"),
    *("pause-queue", "resume-queue", "pause-schedule", "resume-schedule", "trigger-schedule"),
}
"""What a button may do at once, unless it forces."""

AFTER_A_PREVIEW = {"bulk", "backfill-schedule"}
"""These forms are only on a page that has counted what they act on."""

TYPED = {"supply": {"value": '"by hand"'}, "fork": {"new": "invoice/forked"}}

PAGES = (
    *EVERY_PAGE,
    *("bulk?action=retry", "workflow?id=refunding/1", "workflow?id=shipment/late"),
    *("workflow?id=order/held", "workflow?id=returnable/1", "workflow?id=notifying_order/1"),
)


class Press(NamedTuple):
    action: str
    label: str
    fields: dict[str, str]

    @property
    def promises_a_question(self):
        return self.label.endswith("…")


def presses_in(page):
    forms = re.findall(r'<form[^>]* method="post" action="([^"]+)">(.*?)</form>', page, re.DOTALL)
    assert len(forms) == page.count('method="post"')
    for action, form in forms:
        for tag, label in re.findall(r"<button([^>]*)>(.*?)</button>", form, re.DOTALL):
            own = re.findall(r'name="([^"]*)" value="([^"]*)"', tag)
            typed = TYPED.get(action, {})
            fields = hidden_fields(form) | {name: html.unescape(text) for name, text in own} | typed
            if "disabled" not in tag:
                yield Press(action, text_of(label), fields)


@pytest.fixture
async def desk(monkeypatch):
    desk = Desk(monkeypatch)
    await fill(desk.store)
    await fill_every_page(desk.store)
    outage = Outage(desk.store)
    await outage.fail("refunding/1")
    await outage.fail("notifying_order/1", "shipment/1")
    await start(desk.store, "shipment/late", deadline=timedelta(seconds=1))
    await outage.fail("returnable/1", "shipment/2")
    await cancel(desk.store, "returnable/1")
    await outage.work()
    await Deploys(desk.store).rename("order/held")
    desk.clock.advance(timedelta(seconds=2))
    await schedule(desk.store, "export", "0 3 * * *", missed="last", overlap="cancel")
    now = await desk.store.scheduler.now()
    await backfill(desk.store, "report", now - timedelta(days=3_000), now)
    return desk


async def all_presses(desk):
    return [press for path in PAGES for press in presses_in(await desk.page(path))]


async def everything_in(store):
    listed = await workflows(store, limit=1_000)
    return [(one, await store.checkpointer.history(one.workflow)) for one in listed]


@pytest.mark.slow
async def test_no_button_forces_or_ends_work_without_asking(desk):
    presses = await all_presses(desk)
    routes = Site(desk.store, "shop", "", may_write=True)._submissions._acts
    assert {press.action for press in presses} == set(routes), "add a page with the new form"
    before = await everything_in(desk.store)
    for press in presses:
        if not press.promises_a_question:
            assert press.action in ONE_PRESS | AFTER_A_PREVIEW, press
            assert "force" not in press.fields, press
            continue
        answer = await ask(desk.site, f"/{press.action}", press.fields)
        assert answer.status == 200, (press, text_of(answer.text))
        assert re.search('class="alarm-text hazards"', answer.text), press
        assert re.search('id="subjects">\\s*<li>', answer.text), press
    assert await everything_in(desk.store) == before
    assert {press.label for press in presses} >= {
        *("Cancel …", "Delete …", "Delete with its descendants …", "Skip the request …"),
        *("Retry by force …", "Retry past the deadline …", "Force it to go on …"),
        *("Give up deliver …", "Record the result …", "Retry anyway …"),
        *("Fork …", "Trigger now …", "Stop the backfill …"),
    }


@pytest.mark.parametrize(
    ("action", "fields"),
    [
        ("revive", {"workflow": "refunding/1", "force": "yes"}),
        ("revive", {"workflow": "shipment/late"}),
        ("cancel", {"workflow": "refunding/1"}),
        ("delete", {"workflow": "refunding/1"}),
        ("bulk", {"action": "delete", "name": "refunding", "count": "1"}),
        ("bulk", {"action": "retry", "name": "refunding", "count": "1", "force": "yes"}),
    ],
)
async def test_the_server_asks_whatever_the_form_claims(desk, action, fields):
    before = await everything_in(desk.store)
    answer = await ask(desk.site, f"/{action}", fields | {"confirmed": "yes"})
    assert "Nothing was done" in text_of(answer.text)
    assert await everything_in(desk.store) == before


async def test_a_confirmation_is_only_for_what_it_has_shown(desk):
    async def confirmation_of(action, **fields):
        return hidden_fields((await ask(desk.site, f"/{action}", fields)).text)

    cancellation = await confirmation_of("cancel", workflow="refunding/1")
    result = await confirmation_of("supply", workflow="lost/1", step="pay", value='"a"')
    for action, fields in (
        ("cancel", cancellation | {"workflow": "lost/1"}),
        ("cancel", cancellation | {"dismiss": "yes"}),
        ("delete", cancellation),
        ("supply", result | {"value": '"b"'}),
    ):
        assert 'id="asked-again"' in (await ask(desk.site, f"/{action}", fields)).text
    assert (await ask(desk.site, "/cancel", cancellation)).status == 303
