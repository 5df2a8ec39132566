"""An action on something that has changed is refused, and any other returns to its item."""

import html
import re
from datetime import timedelta

import pytest
from desk import text_of

import durable_core
from asking import ask, confirm, console
from durable_core import GiveUp
from durable_flow.runtime import Again, Worker, delete, start, status
from durable_flow.schedule import pause, schedule, schedules

SECOND = timedelta(seconds=1)


async def order(run):
    if await run.input(str) == "bad":
        raise GiveUp("no stock")
    await run.awaiting("approved", bool)
    await run.awaiting("packed", bool)


async def loop(run):
    await run.awaiting("approved", bool)
    return Again(None)


async def work(desk):
    await Worker(desk.store).settle([order, loop])


async def form_of(desk, path, action):
    """Returns the hidden fields of a form as a page shows it now."""
    return hidden_in(await desk.page(path), action)


def hidden_in(page, action):
    form = page.partition(f'action="{action}"')[2].partition("</form>")[0]
    hidden = re.findall(r'type="hidden" name="([^"]*)" value="([^"]*)"', form)
    return {name: html.unescape(text) for name, text in hidden}


async def assert_refused(desk, action, form, change):
    answer = await ask(desk.site, f"/{action}", form)
    assert answer.status == 409
    assert f"Nothing was done: {change} since the page showed it." in text_of(answer.text)
    return answer.text


@pytest.mark.parametrize("action", ["revive", "cancel", "delete"])
async def test_a_failed_run_that_somebody_has_retried(desk, action):
    await start(desk.store, "order/1", "bad")
    await work(desk)
    form = await form_of(desk, "workflow?id=order/1", action)
    desk.clock.advance(SECOND)
    await desk.submit(await desk.page("workflow?id=order/1"), "revive")
    await assert_refused(desk, action, form, "order/1 has been resumed")
    await work(desk)
    page = await assert_refused(
        desk, action, form, "order/1 has been retried, and has failed again"
    )
    assert 'id="back" href="workflow?id=order%2F1"' in page
    assert (await status(desk.store, "order/1")).state == "failed"


@pytest.mark.parametrize("action", ["answer", "cancel", "delete"])
async def test_another_run_with_the_same_id(desk, action):
    await start(desk.store, "order/1", "book")
    await work(desk)
    form = await form_of(desk, "workflow?id=order/1", action) | {"value": "true"}
    await delete(desk.store, "order/1")
    refused = await ask(desk.site, f"/{action}", form)
    assert (refused.status, 'id="back"' in refused.text) == (409, False)
    assert "order/1 has been deleted" in refused.text
    desk.clock.advance(SECOND)
    await start(desk.store, "order/1", "piano")
    await work(desk)
    await assert_refused(desk, action, form, "order/1 has been deleted and started again")


async def test_a_run_that_has_only_gone_on_is_cancelled(desk):
    await start(desk.store, "order/1", "book")
    page = await desk.page("workflow?id=order/1")
    await work(desk)
    await desk.store.arrive("order/1", "approved", True)
    await desk.submit(page, "cancel")


async def test_the_next_iteration_is_cancelled_but_not_answered(desk):
    await start(desk.store, "loop/1")
    await work(desk)
    page = await desk.page("workflow?id=loop/1")
    desk.clock.advance(SECOND)
    await desk.store.arrive("loop/1", "approved", True)
    await work(desk)
    form = hidden_in(page, "answer") | {"value": "true"}
    refusal = await assert_refused(desk, "answer", form, "loop/1 has begun again")
    assert '<pre class="value">true</pre>' in refusal
    assert "<form" not in refusal
    await desk.submit(page, "cancel")


async def test_a_cause_that_somebody_has_retried(desk):
    await start(desk.store, "order/1", "bad")
    await work(desk)
    form = await form_of(desk, "failed", "revive-group")
    await desk.submit(await desk.page("workflow?id=order/1"), "revive")
    change = "all runs of this cause have been retried, cancelled or deleted"
    await assert_refused(desk, "revive-group", form, change)


async def test_a_cause_that_has_grown_at_the_time_of_its_last_failure(desk):
    await start(desk.store, "order/1", "bad")
    await work(desk)
    form = await form_of(desk, "failed", "revive-group")
    await start(desk.store, "order/2", "bad")
    await work(desk)
    await assert_refused(desk, "revive-group", form, "this cause has grown from 1 to 2 runs")


async def test_a_queue_that_somebody_has_paused(desk):
    await start(desk.store, "order/1", "book", queue="a b")
    form = await form_of(desk, "queues", "pause-queue")
    assert (await ask(desk.site, "/pause-queue", form)).headers["location"] == "queues#queue-a%20b"
    await assert_refused(desk, "pause-queue", form, "the queue a b has been paused")


async def test_a_remedy_returns_to_its_page_and_to_no_other_site(desk):
    await start(desk.store, "order/1", "book", queue="gpu")
    await desk.store.pause_queue("gpu")
    form = await form_of(desk, "workflow?id=order/1", "resume-queue")
    resumed = await ask(desk.site, "/resume-queue", form)
    assert resumed.headers["location"] == "workflow?id=order%2F1"
    elsewhere = await ask(desk.site, "/resume-queue", {"queue": "gpu", "back": "//shop.example"})
    assert elsewhere.headers["location"] == "queues#queue-gpu"


async def test_a_schedule_that_somebody_has_changed(desk):
    await schedule(desk.store, "order", "0 8 * * *", key="eu", missed="last")
    form = await form_of(desk, "schedules", "trigger-schedule")
    triggered = await ask(desk.site, "/trigger-schedule", form)
    assert triggered.headers["location"].endswith("#schedule-order/eu")
    await schedule(desk.store, "order", "0 9 * * *", key="eu", missed="last")
    change = "the schedule order/eu has got other times, another input or other options"
    await assert_refused(desk, "trigger-schedule", form, change)
    await pause(desk.store, "order/eu")
    await assert_refused(desk, "pause-schedule", form, "the schedule order/eu has been paused")
    assert (await schedules(desk.store))[0].paused


async def test_a_corrected_form_has_all_its_hidden_fields(desk):
    await schedule(desk.store, "order", "0 8 * * *", missed="last")
    form = await form_of(desk, "schedules", "count-backfill-schedule")
    refusal = await ask(desk.site, "/count-backfill-schedule", form | {"since": "soon"})
    assert hidden_in(refusal.text, "count-backfill-schedule") == form
    assert "Count these runs" in refusal.text


@pytest.mark.parametrize(
    ("path", "form", "field"),
    [
        ("/list?contains=ann&before=soon", None, 'name="before" value="soon"'),
        ("/failed?since=soon", None, 'name="since" value="soon"'),
        ("/start", {"workflow": "order/1", "delay": "soon"}, 'name="delay" value="soon"'),
    ],
)
async def test_an_error_page_has_the_menu_and_the_form(desk, path, form, field):
    answer = await ask(desk.site, path, form)
    assert answer.status == 400
    assert field in answer.text
    assert '<a href="schedules">Schedules</a>' in answer.text


@pytest.mark.slow
async def test_each_store_tells_a_run_that_has_gone_on_from_another_one(url):
    async with durable_core.open(url) as store:
        site = console(store, may_write=True)

        async def send(page, action, **typed):
            return (await confirm(site, f"/{action}", hidden_in(page.text, action) | typed)).status

        await start(store, "order/1", "book")
        await start(store, "loop/1")
        await Worker(store).settle([order, loop])
        of_order = await ask(site, "/workflow?id=order/1")
        of_loop = await ask(site, "/workflow?id=loop/1")
        assert await send(of_order, "answer", value="true") == 303
        assert await send(of_loop, "answer", value="true") == 303
        await Worker(store).settle([order, loop])
        assert await send(of_loop, "answer", value="true") == 409
        assert await send(of_loop, "cancel") == 303
        assert await send(of_order, "delete") == 303
        await start(store, "order/1", "piano")
        assert await send(of_order, "delete") == 409
