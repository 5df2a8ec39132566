"""What the pages and the commands say of skipped, late, dropped and unread things is so."""

from datetime import timedelta

import pytest
from bank import HOUR, Bank
from desk import text_of

from asking import ask
from durable_console._service.fleet.workers import Fleet, WorkerReport
from durable_console._web import failed_view
from durable_core import GiveUp
from durable_core.contract import QueueSeen
from durable_flow.runtime import Run, Worker, cancel, signal, start
from durable_flow.schedule import schedule, schedules


async def post(desk, action, **fields):
    answer = await ask(desk.site, f"/{action}", fields, sec_fetch_site="same-origin")
    return answer.status, text_of(answer.text)


async def work(desk, **functions):
    await Worker(desk.store).settle(functions)


async def declined(_run):
    raise GiveUp("declined")


async def test_a_skipped_request_is_said_to_have_failed(desk):
    bank = Bank(desk.store, desk.clock)
    await bank.hold_up("before")
    await cancel(desk.store, "account/7/bad")
    await bank.work()
    page = text_of(await desk.page("workflow?id=account/7/bad"))
    assert "It had failed before its first step, and was then skipped." in page


async def test_a_cancelled_workflow_that_had_failed_is_not_said_never_to_have_begun(desk):
    await start(desk.store, "order/1", None)
    await work(desk, order=declined)
    await cancel(desk.store, "order/1")
    await work(desk, order=declined)
    assert "It may have run or failed before that." in await desk.page("workflow?id=order/1")


async def refund(run: Run) -> None:
    await run.awaiting("ok", bool, timeout=HOUR, default=False)
    await run.awaiting("paid", bool)


@pytest.mark.parametrize("value", ["true", "false"], ids=["another", "the default"])
async def test_an_answer_after_the_timeout_is_too_late(desk, value):
    await start(desk.store, "refund/1", None)
    await work(desk, refund=refund)
    desk.clock.advance(2 * HOUR)
    await work(desk, refund=refund)
    said = "the wait for 'ok' timed out, and refund/1 went on with its default, false"
    assert said in await desk.cli("answer", "refund/1", "ok", value)
    status, page = await post(desk, "answer", workflow="refund/1", key="ok", value=value)
    assert (status, said in page) == (400, True)


async def test_twin_an_early_signal_is_an_earlier_answer(desk):
    await start(desk.store, "refund/1", None)
    await signal(desk.store, "refund/1", "ok", True)
    await work(desk, refund=refund)
    assert "had an answer to 'ok' already" in await desk.cli("answer", "refund/1", "ok", "false")


async def test_twin_a_second_wait_is_answered_after_the_first_has_timed_out(desk):
    async def remind(run: Run) -> None:
        while not await run.awaiting("ok", bool, timeout=HOUR, default=False):
            pass

    await start(desk.store, "remind/1", None)
    await work(desk, remind=remind)
    desk.clock.advance(HOUR)
    await work(desk, remind=remind)
    assert await desk.cli("answer", "remind/1", "ok", "true") == "answered\n"


async def sync(run: Run) -> None:
    await run.awaiting("done", bool)


async def trigger_once(desk, overlap):
    await schedule(desk.store, "sync", "0 0 1 6 *", overlap=overlap)
    assert "requested the run" in await desk.cli("schedule", "trigger", "sync")
    await work(desk, sync=sync)
    desk.clock.advance(timedelta(minutes=1))
    (one,) = await schedules(desk.store)
    return one.last_run


async def test_a_trigger_that_would_be_skipped_is_refused(desk):
    first = await trigger_once(desk, "skip")
    said = f'sync has overlap="skip", and {first} has not ended'
    assert said in await desk.cli("schedule", "trigger", "sync", "--yes")
    status, page = await post(desk, "trigger-schedule", name="sync")
    assert (status, said in page) == (400, True)
    page = await desk.page("schedules")
    assert ("<button disabled" in page, said in text_of(page)) == (True, True)

    await desk.cli("answer", first, "done", "true")
    await work(desk, sync=sync)
    assert "<button disabled" not in await desk.page("schedules")
    assert "requested the run" in await desk.cli("schedule", "trigger", "sync")


@pytest.mark.parametrize(
    ("overlap", "said"),
    [
        ("queue", "It waits until earlier runs have ended."),
        ("cancel", "It cancels an earlier run that has not ended"),
    ],
)
async def test_twin_a_trigger_says_what_another_policy_does(desk, overlap, said):
    await trigger_once(desk, overlap)
    assert said in await desk.cli("schedule", "trigger", "sync", "--yes")
    assert f"Overlap{overlap} " in text_of(await desk.page("schedules"))


async def test_a_worker_that_has_no_time_to_poll_is_seen(desk):
    now = await desk.store.scheduler.now()
    busy = WorkerReport("w", ["default"], now, 8, (), None, takes_work=True)
    elsewhere = QueueSeen("mail", False, 1, now, now - HOUR)
    fleet = Fleet([busy], now)
    assert fleet.last_seen(QueueSeen("default", False, 900, now, now - HOUR)) == now
    assert fleet.last_seen(elsewhere) == now - HOUR


async def test_more_failures_than_a_page_reads_are_no_matter_of_the_codec(desk, monkeypatch):
    monkeypatch.setattr(failed_view, "MOST_RELATIVES", 2)
    for number in range(5):
        await start(desk.store, f"order/{number}", None)
    await work(desk, order=declined)
    page = text_of(await desk.page("failed"))
    assert "not been checked, because this page reads only the first" in page
    assert "codec" not in page


async def test_a_run_that_a_trigger_has_cancelled_does_not_say_that_another_was_due(desk):
    first = await trigger_once(desk, "cancel")
    desk.clock.advance(HOUR / 60)
    await desk.cli("schedule", "trigger", "sync", "--yes")
    await work(desk, sync=sync)
    assert "a later run of its schedule replaces it" in await desk.cli("show", first)
