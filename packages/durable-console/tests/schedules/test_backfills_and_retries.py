"""A backfill is counted and can be stopped, and a retry respects the schedule's `overlap`."""

import asyncio
from datetime import timedelta

import pytest
from desk import Desk, text_of

from asking import ask
from durable_core import GiveUp
from durable_flow.runtime import Run, Worker, workflows
from durable_flow.schedule import schedule, schedules, trigger

MINUTE = timedelta(minutes=1)
MARCH = ("--since", "2020-03-01T00:00Z", "--until", "2020-03-04T00:00Z")
THREE_RUNS = "3 runs, due from 2020-03-02T00:00:00+01:00 to 2020-03-04T00:00:00+01:00"


@pytest.fixture
def desk(monkeypatch):
    return Desk(monkeypatch)


async def slow(run: Run):
    await run.sleep("work", 5 * MINUTE)


async def broken(_run):
    raise GiveUp("a bug")


async def work(desk, function=slow):
    await Worker(desk.store).settle({"load": function})
    return await workflows(desk.store, prefix="load/")


async def count_in_the_form(desk, since, until):
    form = {"name": "load", "since": since, "until": until}
    answer = await ask(desk.site, "/count-backfill-schedule", form, sec_fetch_site="same-origin")
    return await desk.page(answer.headers["location"].partition("#")[0])


async def test_the_command_counts_before_it_asks_and_stops_a_backfill(desk):
    await schedule(desk.store, "load", "@daily", zone="Europe/Berlin", overlap="queue")
    assert f"Backfill load with {THREE_RUNS}?" in await desk.cli(
        "schedule", "backfill", "load", *MARCH
    )
    assert await work(desk) == []
    assert THREE_RUNS in await desk.cli("schedule", "backfill", "load", *MARCH, "--yes")
    assert len(await work(desk)) == 1
    await desk.cli("schedule", "backfill", "load", "--stop")
    desk.clock.advance(10 * MINUTE)
    await work(desk)
    assert (await schedules(desk.store))[0].queued == 0
    question = await desk.cli("schedule", "backfill", "load", *MARCH)
    assert "with 2 runs, due from" in question
    assert "without 1 that exists already" in question
    assert "nothing was stopped" in await desk.cli("schedule", "backfill", "load", "--stop")


@pytest.mark.parametrize(
    ("since", "until", "said"),
    [
        (" ", "", "From is empty"),
        ("lately", "", "From: "),
        ("7d", "soon", "To: "),
        ("2020-03-04", "2020-03-01", "which is after To, 2020-03-01"),
        ("2999-01-01", "", "From is 2999-01-01T00:00:00+00:00, in the future"),
        ("1969-01-01", "", "From is 1969-01-01T00:00:00+00:00: a backfill cannot begin"),
    ],
)
async def test_a_refused_period_names_the_field_or_the_option(desk, since, until, said):
    await schedule(desk.store, "load", "@daily")
    form = {"name": "load", "since": since, "until": until}
    answer = await ask(desk.site, "/count-backfill-schedule", form, sec_fetch_site="same-origin")
    assert (answer.status, said in text_of(answer.text)) == (400, True)
    printed = await desk.cli("schedule", "backfill", "load", "--since", since, "--until", until)
    assert said.replace("From", "--since").replace("To", "--until")[:16] in printed


@pytest.mark.parametrize("words", [(), ("--stop", *MARCH), ("--stop", "--until", "1d")])
async def test_the_command_takes_a_period_or_a_stop(desk, words):
    assert "give either a period" in await desk.cli("schedule", "backfill", "load", *words)


async def test_a_capped_number_is_shown_as_one(desk):
    await schedule(desk.store, "load", every=MINUTE, overlap="skip")
    said = await desk.cli("schedule", "backfill", "load", "--since", "365d", "--yes")
    assert "more than 10 000 runs" in " ".join(said.split())
    await work(desk)
    assert "1 000 or more queued" in " ".join((await desk.cli("schedules")).split())
    assert "1 000 or more queued" in text_of(await desk.page("schedules"))


async def test_the_form_counts_before_it_starts_and_a_button_stops_the_backfill(desk):
    await schedule(desk.store, "load", "@daily", zone="Europe/Berlin", overlap="queue")
    page = await desk.page("schedules")
    assert "Stop the backfill" not in page
    assert 'action="count-backfill-schedule"' in page
    assert 'action="backfill-schedule"' not in page
    question = await count_in_the_form(desk, "2020-03-01", "2020-03-04")
    assert "does not repeat" not in question
    assert f"The backfill starts {THREE_RUNS}." in text_of(question)
    assert await work(desk) == []

    await desk.submit(question, "backfill-schedule")
    await work(desk)
    assert (await schedules(desk.store))[0].queued == 2
    await desk.submit(await desk.page("schedules"), "stop-backfill-schedule")
    await work(desk)
    assert (await schedules(desk.store))[0].queued == 0


async def test_a_period_of_failed_runs_leads_to_their_retry_and_not_to_a_start(desk):
    await schedule(desk.store, "load", "@daily", zone="Europe/Berlin")
    await desk.cli("schedule", "backfill", "load", *MARCH, "--yes")
    assert len(await work(desk, broken)) == 3
    question = await count_in_the_form(desk, "2020-03-01", "2020-03-04")
    assert "Start these runs" not in question
    assert 'href="list?state=failed&amp;prefix=load/"' in question
    assert "Start these runs" in await count_in_the_form(desk, "2020-03-01", "2020-03-05")


@pytest.mark.parametrize("how", ["command", "button"])
async def test_retried_runs_go_one_at_a_time(desk, how):
    await schedule(desk.store, "load", "@yearly", overlap="skip")
    for _ in range(3):
        desk.clock.advance(MINUTE)
        await trigger(desk.store, "load")
        await work(desk, broken)
    if how == "button":
        await desk.submit(await desk.page("failed"), "revive-group")
        async with asyncio.timeout(60):  # the console retries them in a task
            while await workflows(desk.store, state="failed"):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
    else:
        await desk.cli("retry", "--name", "load", "--yes")
    waits = sorted(one.waiting[0].key for one in await work(desk))
    assert waits == ["its turn in the schedule"] * 2 + ["work"]
    assert "its turn in the schedule" in await desk.cli("list", "load/")
    assert "its turn in the schedule" in await desk.page("list")


async def test_show_names_what_a_retried_run_waits_for(desk):
    await schedule(desk.store, "load", "@yearly", overlap="skip")
    failed = await trigger(desk.store, "load")
    await work(desk, broken)
    desk.clock.advance(MINUTE)
    ahead = await trigger(desk.store, "load")
    await work(desk)
    await desk.cli("retry", failed)
    await work(desk)
    assert f"{ahead} has not ended" in " ".join((await desk.cli("show", failed)).split())

    await schedule(desk.store, "load", "@yearly", overlap="skip", queue="unserved")
    desk.clock.advance(10 * MINUTE)
    await work(desk)
    assert "next runs schedule:load" in " ".join((await desk.cli("show", failed)).split())
