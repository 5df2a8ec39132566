"""What happens between a question and its answer never makes a change do more than was shown."""

import asyncio
import re
from datetime import timedelta

import pytest
from bank import Bank
from desk import Desk, text_of
from outage import Outage

from asking import ask, confirm, hidden_fields
from durable_console._service.actions.bulk import BulkJob
from durable_core import keys
from durable_flow.runtime import cancel, revive, start, status
from durable_flow.schedule import backfill, schedule, trigger

DAY = timedelta(days=1)


@pytest.fixture
def desk(monkeypatch):
    return Desk(monkeypatch)


@pytest.fixture
def outage(desk):
    return Outage(desk.store)


async def question(desk, action, **fields):
    return hidden_fields((await ask(desk.site, f"/{action}", fields)).text)


async def is_asked_again(desk, action, fields):
    return 'id="asked-again"' in (await ask(desk.site, f"/{action}", fields)).text


async def outcome_of_bulk(desk):
    async with asyncio.timeout(30):
        while "Done:" not in (page := text_of(await desk.page("jobs"))):  # noqa: ASYNC110
            await asyncio.sleep(0)
    return page


async def test_a_trigger_does_not_cancel_another_run_than_it_has_named(desk, outage):
    async def begin_a_run():
        desk.clock.advance(timedelta(seconds=1))
        await trigger(desk.store, "waits")
        await outage.work()
        desk.clock.advance(DAY)  # the schedule sees that the earlier run has ended
        await outage.work()

    await schedule(desk.store, "waits", "@yearly", overlap="cancel")
    await begin_a_run()
    fields = await question(desk, "trigger-schedule", name="waits")
    await begin_a_run()
    assert await is_asked_again(desk, "trigger-schedule", fields)


async def test_a_trigger_does_not_promise_to_cancel_a_backfilled_run(desk, outage):
    await schedule(desk.store, "waits", "@daily", overlap="cancel")
    now = await desk.store.scheduler.now()
    await backfill(desk.store, "waits", now - 2 * DAY, now - DAY)
    await outage.work()
    assert "requested the run" in await desk.cli("schedule", "trigger", "waits")


async def test_a_stop_drops_fewer_runs_than_it_has_shown_but_no_more(desk, outage):
    await schedule(desk.store, "waits", "@daily", overlap="queue")
    now = await desk.store.scheduler.now()
    await backfill(desk.store, "waits", now - 5 * DAY, now - DAY)
    fields = await question(desk, "stop-backfill-schedule", name="waits")
    await backfill(desk.store, "waits", now - 50 * DAY, now - 40 * DAY)
    assert await is_asked_again(desk, "stop-backfill-schedule", fields)
    fields = await question(desk, "stop-backfill-schedule", name="waits")
    await outage.work()
    assert (await ask(desk.site, "/stop-backfill-schedule", fields)).status == 303


async def test_a_forced_retry_skips_a_run_that_has_failed_again(desk, outage):
    await outage.fail("shipment/1")
    job = BulkJob("retry", [await status(desk.store, "shipment/1")], is_safe=False)
    await job.examine(desk.store)
    desk.clock.advance(DAY)
    await revive(desk.store, "shipment/1")
    await outage.work()
    desk.clock.advance(DAY)
    await job.run(desk.store, batch_size=1)
    assert (job.skipped, await outage.state("shipment/1")) == (1, "failed")


async def test_twin_a_forced_retry_takes_a_run_that_has_only_got_a_record(desk, outage):
    await outage.fail("shipment/1")
    job = BulkJob("retry", [await status(desk.store, "shipment/1")], is_safe=False)
    await job.examine(desk.store)
    await desk.store.checkpointer.supply("shipment/1", "late report", None)
    await job.run(desk.store, batch_size=1)
    assert await outage.state("shipment/1") == "due"


async def test_a_bulk_retry_leaves_out_a_run_that_its_deadline_would_cancel(desk, outage):
    await start(desk.store, "shipment/1", deadline=DAY)
    await outage.work()
    preview = await desk.page("bulk?action=retry")
    desk.clock.advance(2 * DAY)
    await desk.submit(preview, "bulk")
    assert re.search("Left out shipment/1: .* deadline", await outcome_of_bulk(desk))
    assert await outage.state("shipment/1") == "failed"
    await outage.fail("shipment/2")
    assert "Retry 1 without a caution" in await desk.page("failed")
    assert "This drops work." in await desk.cli("retry", "--all")  # which asks in any case


async def test_a_press_beside_a_running_retry_says_that_it_began_nothing(desk, outage, monkeypatch):
    may_run = asyncio.Event()
    monkeypatch.setattr(BulkJob, "run", lambda *_, **__: may_run.wait())
    await outage.fail("shipment/1")
    page = await desk.page("failed")
    fields = hidden_fields(page.partition('action="revive-group"')[2])
    await ask(desk.site, "/revive-group", fields)
    forced = await confirm(desk.site, "/revive-group", fields | {"force": "yes"})
    cookie = forced.headers["set-cookie"].partition(";")[0]
    shown = await ask(desk.site, f"/{forced.headers['location']}", cookie=cookie)
    assert "That press began nothing" in shown.text
    may_run.set()


async def test_the_preview_tells_a_cancelled_run_from_a_finished_one(desk, outage):
    await outage.fail("waits/1")
    await cancel(desk.store, "waits/1")
    await outage.work()
    assert "waits/1cancelled" in text_of(await desk.page("bulk?action=delete&name=waits"))


@pytest.mark.parametrize("action", ["cancel", "delete"])
async def test_a_damaged_record_does_not_keep_a_request_from_being_ended(desk, action):
    await Bank(desk.store).hold_up("in step")
    records = await desk.store.checkpointer.load("account/7/bad")
    for key, value in {**records, keys.INPUT: {}}.items():
        await desk.store.checkpointer.supply("account/7/damaged", key, value)
    said = await desk.cli(action, "account/7/damaged", "--dry-run")
    assert "damaged record (KeyError)" in said
    assert (await confirm(desk.site, f"/{action}", {"workflow": "account/7/damaged"})).status == 303
