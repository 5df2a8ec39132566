"""A request to a schedule is shown with its reason for as long as it waits, and no longer."""

import asyncio
import json
from datetime import timedelta

import pytest
from desk import text_of

from asking import ask
from durable_flow.runtime import Run, Worker, workflows
from durable_flow.schedule import schedule, trigger

MINUTE = timedelta(minutes=1)
IN_JUNE = "0 0 1 6 *"
TRIGGERED = "run was triggered 3 min ago, and has not begun"


async def load(run: Run):
    await run.sleep("work", 10 * MINUTE)


async def work(desk):
    await Worker(desk.store, name="web-1").settle([load])
    return await workflows(desk.store, prefix="load/")


async def post(desk, action, **fields):
    return await ask(
        desk.site, f"/{action}", {"name": "load", **fields}, sec_fetch_site="same-origin"
    )


async def everywhere(desk):
    pages = [text_of(await desk.page(path)) for path in ("schedules", "overview")]
    return [*pages, await desk.cli("schedules")]


@pytest.mark.parametrize("overlap", ["allow", "skip"])
@pytest.mark.parametrize("reason", ["is paused", "has no worker"])
async def test_a_trigger_shows_what_holds_it_up_and_is_not_doubled(desk, overlap, reason):
    await schedule(desk.store, "load", IN_JUNE, overlap=overlap)
    await work(desk)
    desk.clock.advance(10 * MINUTE)
    if reason == "is paused":
        await desk.store.pause_queue("default")
    assert f"the queue default {reason}" in await desk.cli("schedule", "trigger", "load")
    desk.clock.advance(3 * MINUTE)
    for text in await everywhere(desk):
        assert TRIGGERED in text
        assert f"queue default {reason}" in text
    assert await desk.verdicts("the schedule load") == []
    assert len(json.loads(await desk.cli("schedules", "--json"))["triggered"]) == 1

    refused = await post(desk, "trigger-schedule")
    assert refused.status == 400
    assert ('action="resume-queue"' in refused.text) == (reason == "is paused")
    assert "`" not in refused.text
    assert "durable queue resume" not in refused.text
    for text in text_of(refused.text), await desk.cli("schedule", "trigger", "load"):
        assert f"was triggered before, and has not begun. The queue default {reason}" in text
    await desk.store.resume_queue("default")
    assert len(await work(desk)) == 1
    assert not [text for text in await everywhere(desk) if "was triggered" in text]


async def test_twin_a_trigger_may_follow_one_whose_run_has_begun(desk):
    await schedule(desk.store, "load", IN_JUNE)
    for number in 1, 2:
        desk.clock.advance(MINUTE)
        assert (await post(desk, "trigger-schedule")).status == 303
        assert len(await work(desk)) == number


async def test_of_two_presses_at_once_one_is_refused(desk, monkeypatch):
    now = desk.store.scheduler.now

    async def slowly():
        await asyncio.sleep(0)
        return await now()

    await schedule(desk.store, "load", IN_JUNE)
    monkeypatch.setattr(desk.store.scheduler, "now", slowly)
    answers = await asyncio.gather(*(post(desk, "trigger-schedule") for _ in range(2)))
    assert sorted(answer.status for answer in answers) == [303, 400]


async def test_a_trigger_names_the_earlier_run_that_it_waits_for(desk):
    await schedule(desk.store, "load", IN_JUNE, overlap="queue")
    first = await trigger(desk.store, "load")
    await work(desk)
    desk.clock.advance(MINUTE)
    await post(desk, "trigger-schedule")
    desk.clock.advance(3 * MINUTE)
    await work(desk)
    page, overview, printed = await everywhere(desk)
    for text in page, printed:
        assert f"{TRIGGERED}. The earlier run {first} has not ended." in text
    assert "was triggered" not in overview
    assert (await post(desk, "trigger-schedule")).status == 400


async def test_a_run_that_was_started_waits_until_a_worker_knows_its_name(desk):
    await schedule(desk.store, "load", IN_JUNE)
    await post(desk, "trigger-schedule")
    await Worker(desk.store, name="web-1").settle({"other": load})
    await desk.store.announce("web-1", 1, ["other"], MINUTE)
    text = text_of(await desk.page("schedules"))
    assert "and has not begun. No worker of the queue default knows the name load" in text
    assert (await post(desk, "trigger-schedule")).status == 400


async def test_a_pause_a_resumption_a_backfill_and_its_stop_wait_like_a_trigger(desk):
    await schedule(desk.store, "load", "@daily", overlap="queue")
    period = "--since", "2020-03-01T00:00Z", "--until", "2020-03-03T00:00Z", "--yes"
    for command, said in [
        (["pause", "load"], "schedule was paused now, and no worker has read that yet"),
        (["resume", "load"], "schedule was resumed now, and no worker has read that yet"),
        (["backfill", "load", *period], "backfill has yet to start 3 runs"),
        (["backfill", "load", *period], "backfill has yet to start 3 runs"),
        (["backfill", "load", "--stop"], "backfill was stopped now, and no worker has read"),
    ]:
        assert "the queue default has no worker" in await desk.cli("schedule", *command)
        for text in await everywhere(desk):
            assert said in text
    assert await work(desk) == []
    page, *others = await everywhere(desk)
    assert "dropped 3 runs" in page
    assert not [text for text in (page, *others) if "no worker has read" in text]


async def test_a_backfill_that_would_start_nothing_is_refused(desk):
    await schedule(desk.store, "load", "@daily")
    period = {"since": "2020-03-01", "until": "2020-03-02"}
    await post(desk, "backfill-schedule", **period)
    await work(desk)
    assert "would start no run" in (await post(desk, "backfill-schedule", **period)).text
