"""An error has the menu, speaks of the page's own fields, and offers only what can succeed."""

import re
from datetime import timedelta

import pytest
from desk import text_of
from outage import Outage

from asking import ask, confirm, console
from durable_flow.runtime import cancel, start
from durable_flow.schedule import schedule

DAY = timedelta(days=1)
ANSWER = {"workflow": "offer/1", "key": "price"}


async def offer(run):
    await run.awaiting("price", int, timeout=DAY, default=0)
    await run.awaiting("signed", bool)


@pytest.fixture
async def shop(desk):
    await start(desk.store, "offer/1")
    await desk.settle({"offer": offer})
    return desk


async def refused(desk, path, form=None):
    """Returns the sentence of a refusal, and whether it repeats the form."""
    page = await (ask(desk.site, path) if form is None else confirm(desk.site, path, form))
    assert page.status >= 400
    assert 'aria-label="Views"' in page.text
    main = page.text.partition("<main")[2]
    assert not re.search(r"--[a-z]|`|durable ", text_of(main))
    return text_of(re.search(r'id="why-refused">(.*?)</p>', main, re.S)[1]), "<form" in main


async def answered(desk):
    await desk.store.arrive("offer/1", "price", 400)


async def answered_and_read(desk):
    await answered(desk)
    await desk.settle({"offer": offer})


async def timed_out(desk):
    desk.clock.advance(2 * DAY)
    await desk.settle({"offer": offer})


async def cancelling(desk):
    await cancel(desk.store, "offer/1", "sold out")


async def cancelled(desk):
    await cancelling(desk)
    await desk.settle({"offer": offer})


@pytest.mark.parametrize("value", ["500", "a lot"])
@pytest.mark.parametrize(
    ("change", "said"),
    [
        (answered, "was answered before, with 400"),
        (answered_and_read, "was answered before, with 400"),
        (timed_out, "came too late"),
        (cancelling, "is being cancelled (sold out)"),
        (cancelled, "was cancelled (sold out)"),
    ],
)
async def test_an_answer_that_cannot_count_is_not_offered_again(shop, change, said, value):
    await change(shop)
    sentence, is_repeated = await refused(shop, "/answer", {**ANSWER, "value": value})
    assert (said in sentence, is_repeated) == (True, False), sentence


async def test_an_answer_after_the_deadline_names_the_cancellation(desk):
    await start(desk.store, "offer/1", deadline=DAY / 2)
    await desk.settle({"offer": offer})
    desk.clock.advance(DAY * 0.75)
    await desk.settle({"offer": offer})
    sentence, is_repeated = await refused(desk, "/answer", {**ANSWER, "value": "500"})
    assert ("offer/1 was cancelled" in sentence, is_repeated) == (True, False), sentence


@pytest.mark.parametrize(
    ("path", "form", "label"),
    [
        ("/answer", {**ANSWER, "value": "a lot"}, "Answer: "),
        ("/answer", {**ANSWER, "value": ""}, "Answer: "),
        ("/answer", {**ANSWER, "value": "[1]"}, ""),
        ("/fork", {"workflow": "offer/1", "step": "input", "new": ""}, "New id: "),
        ("/start", {"workflow": "offer/1"}, "Id: "),
        ("/start", {"workflow": "offer/2", "value": "{"}, "Input: "),
        ("/start", {"workflow": "offer/2", "tag": "vip"}, "Tags: "),
        ("/start", {"workflow": "offer/2", "delay": "soon"}, "Delay: "),
        ("/start", {"workflow": "offer/2", "deadline": "soon"}, "Deadline: "),
        ("/list?before=soon", None, "Changed before (UTC): "),
        ("/list?state=finished&queue=mail", None, "Queue: "),
        ("/failed?since=soon", None, "Since (UTC): "),
    ],
)
async def test_an_error_about_a_field_names_it_and_repeats_the_form(shop, path, form, label):
    sentence, is_repeated = await refused(shop, path, form)
    assert (sentence.startswith(label), is_repeated) == (True, True), sentence


async def test_a_fork_is_offered_again_only_if_another_id_would_help(shop):
    await answered_and_read(shop)
    await start(shop.store, "offer/2", "another input")
    fork = {"workflow": "offer/1", "step": "price", "new": "offer/2"}
    assert (await refused(shop, "/fork", fork))[1]
    assert not (await refused(shop, "/fork", {**fork, "step": "gone", "new": "offer/3"}))[1]


async def test_a_result_is_asked_for_again_only_while_its_step_takes_one(desk):
    await Outage(desk.store).fail("lost/1", cut_off=["pay"])
    form = {"workflow": "lost/1", "step": "pay", "value": '"ch_1'}
    assert (await refused(desk, "/supply", form))[1]
    assert "Record the result …" in (await ask(desk.site, "/supply", form)).text
    await desk.store.checkpointer.supply("lost/1", "pay", "ch_2")
    assert not (await refused(desk, "/supply", form))[1]


async def test_a_period_is_asked_for_again_only_while_its_schedule_exists(desk):
    form = {"name": "report", "since": "soon"}
    assert not (await refused(desk, "/count-backfill-schedule", form))[1]
    await schedule(desk.store, "report", "@daily")
    assert (await refused(desk, "/count-backfill-schedule", form))[1]


async def test_a_cancelled_schedule_leads_to_its_page_and_not_to_a_command(desk):
    await schedule(desk.store, "report", "@daily")
    await cancel(desk.store, "schedule:report")
    await desk.settle({"offer": offer})
    form = {"name": "report"}
    assert "To begin again, delete it" in (await refused(desk, "/trigger-schedule", form))[0]
    page = await ask(desk.site, "/trigger-schedule", form)
    assert "The page of schedule:report" in text_of(page.text)


async def test_a_form_is_repeated_if_the_store_was_unavailable(shop, monkeypatch):
    async def unavailable(*_, **__):
        raise ConnectionError

    monkeypatch.setattr(shop.store, "arrive", unavailable)
    assert (await refused(shop, "/answer", {**ANSWER, "value": "500"}))[1]


@pytest.mark.parametrize(
    ("method", "path", "status", "allowed"),
    [
        ("GET", "/nowhere", 404, None),
        ("POST", "/nowhere", 404, None),
        ("GET", "/cancel", 405, "POST"),
        ("PUT", "/list", 405, "GET, HEAD"),
    ],
)
async def test_a_wrong_address_or_method_has_the_menu(desk, method, path, status, allowed):
    def sent_to(site):
        return ask(lambda scope, *ends: site({**scope, "method": method}, *ends), path)

    page = await sent_to(desk.site)
    assert (page.status, page.headers.get("allow")) == (status, allowed)
    assert 'aria-label="Views"' in page.text

    for access in {"admit": lambda _: False}, {"token": "s3cret"}:
        closed = await sent_to(console(desk.store, name="the shop", **access))
        assert closed.status in (401, 403)
        assert "the shop" not in closed.text
        assert "<" not in closed.text


@pytest.mark.parametrize(
    "back", ["https://elsewhere.example/list", "javascript:alert(1)", "cancel"]
)
async def test_the_way_back_is_only_to_a_page_of_the_console(desk, back):
    assert 'id="back"' in (await ask(desk.site, "/cancel?back=list")).text
    assert 'id="back"' not in (await ask(desk.site, f"/cancel?back={back}")).text
