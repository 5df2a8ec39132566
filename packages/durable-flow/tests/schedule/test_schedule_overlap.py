"""Schedules that do not overlap themselves; runs by hand; the list of schedules."""

from datetime import datetime, timedelta

import pytest
from shop import HOUR, Shop

from durable_conformance.testing import Messages, crash_everywhere
from durable_core import Cancelled, NotAsked
from durable_flow.runtime import Run, delete, start, workflows
from durable_flow.schedule import Plan, State, backfill, pause, resume, schedule, schedules, trigger
from durable_flow.schedule._state import Change
from durable_flow.schedule._worker import Turns

MINUTE = timedelta(minutes=1)


class Hourly(Shop):
    """Runs that take `took`. It begins a minute before the hour 0, and logs by hours since."""

    def __init__(self, took=2.5 * HOUR):
        super().__init__()
        self.zero = self.clock.now().replace(minute=0, second=0, microsecond=0) + 24 * HOUR
        self.clock.advance(self.zero - MINUTE - self.clock.now())
        self.took = took

    async def job(self, run: Run):
        hour = round((await run.input(datetime) - self.zero) / HOUR)
        await run.step("begin", self.note, f"+{hour}")
        try:
            await run.sleep("work", self.took)
        except Cancelled:
            await run.sleep("cleanup", 20 * MINUTE)
            await run.step("cancelled", self.note, f"x{hour}")
            raise
        await run.step("end", self.note, f"-{hour}")

    async def pass_by(self, hours):
        for _ in range(round(hours * 4)):
            await self.settle({"job": self.job}, HOUR / 4)
        return " ".join(self.log)


@pytest.mark.parametrize(
    ("overlap", "expected"),
    [
        ("allow", "+0 +1 +2 -0 +3"),
        ("skip", "+0 -0 +3"),
        ("queue", "+0 -0 +1"),
        ("cancel", "+0 x0 +1 x1 +2"),
    ],
)
async def test_the_overlap_policy_decides_while_a_run_is_running(overlap, expected):
    """RUN-SCHEDULE-OVERLAP: each run takes two hours and a half."""
    shop = Hourly()
    await schedule(shop.store, "job", "0 * * * *", overlap=overlap)
    await shop.pass_by(2.5)
    assert ("skipped 1 run" in (await schedules(shop.store))[0].notice) == (overlap == "skip")
    assert await shop.pass_by(1) == expected
    (listed,) = await schedules(shop.store)
    assert listed.queued == {"queue": 2, "cancel": 1}.get(overlap, 0)
    assert listed.notice == ""


@pytest.mark.parametrize(
    ("overlap", "expected"),
    [("skip", "+0 -0 +3"), ("queue", "+0 -0 +1"), ("cancel", "+0 x0 +1 x1 +2")],
)
async def test_a_schedule_that_is_created_again_knows_its_open_run(overlap, expected):
    """RUN-SCHEDULE-OVERLAP"""
    shop = Hourly()
    await schedule(shop.store, "job", "0 * * * *", overlap=overlap)
    await shop.pass_by(0.5)
    await delete(shop.store, "schedule:job")
    await schedule(shop.store, "job", "0 * * * *", overlap=overlap)
    assert await shop.pass_by(3) == expected


async def test_a_new_schedule_does_not_take_other_workflows_for_its_runs():
    shop = Hourly()
    for key in ("2024", f"2024/{shop.zero.isoformat()}", f"{shop.zero.isoformat()}/child"):
        await start(shop.store, f"job/{key}")
    await schedule(shop.store, "job", "0 * * * *", overlap="cancel")
    assert (await schedules(shop.store))[0].last_run is None


@pytest.mark.parametrize(
    ("overlap", "expected"), [("allow", "+-3 +-2 --3 --2"), ("skip", "+-3 --3 +-2 --2")]
)
async def test_a_backfill_runs_each_time_once(overlap, expected):
    """RUN-SCHEDULE-BY-HAND: also when it is repeated, and while the schedule is paused."""
    shop = Hourly(took=MINUTE)
    await schedule(shop.store, "job", "0 * * * *", zone="Europe/Berlin", overlap=overlap)
    await pause(shop.store, "job")
    for _ in range(2):
        await backfill(shop.store, "job", shop.zero - 3 * HOUR, shop.zero - 2 * HOUR)
    assert await shop.pass_by(2) == expected
    assert (await schedules(shop.store))[0].queued == 0


async def test_a_trigger_follows_the_policy_and_keeps_the_next_run():
    """RUN-SCHEDULE-BY-HAND: the second one finds the first running."""
    shop = Hourly()
    await schedule(shop.store, "job", "@yearly", overlap="skip")
    (before,) = await schedules(shop.store)
    first = await trigger(shop.store, "job")
    await shop.pass_by(0.25)
    await trigger(shop.store, "job")
    await shop.pass_by(0.25)
    assert [one.workflow for one in await workflows(shop.store, prefix="job/")] == [first]
    (after,) = await schedules(shop.store)
    assert (after.last_run, after.next_run) == (first, before.next_run)


async def test_the_list_shows_changes_that_no_worker_has_read():
    shop = Hourly()
    await schedule(shop.store, "job", "0 * * * *")
    await schedule(shop.store, "job", "30 * * * *", overlap="queue")
    await pause(shop.store, "job")
    (listed,) = await schedules(shop.store)
    assert (listed.cron, listed.overlap, listed.paused) == ("30 * * * *", "queue", True)
    assert listed.next_run is listed.last_run is None
    await resume(shop.store, "job")
    assert (await schedules(shop.store))[0].next_run == shop.zero + HOUR / 2


async def test_bad_arguments_are_refused_by_name():
    shop = Hourly()
    with pytest.raises(ValueError, match="overlap='never'"):
        await schedule(shop.store, "job", "@daily", overlap="never")
    with pytest.raises(NotAsked):
        await trigger(shop.store, "job")
    with pytest.raises(ValueError, match=r"`since` .* no time zone"):
        await backfill(shop.store, "job", shop.zero.replace(tzinfo=None), shop.zero)
    with pytest.raises(ValueError, match=r"`since` .* must be between"):
        await backfill(shop.store, "job", shop.zero, shop.zero + HOUR)
    assert await workflows(shop.store) == []


@pytest.mark.slow
@pytest.mark.parametrize("overlap", ["skip", "queue", "cancel"])
async def test_a_round_with_a_policy_survives_every_crash(overlap):
    shop = Hourly()
    turn = Turns(shop.store, lambda _: shop.job)
    state = State(Plan("0 * * * *", "UTC", "last", overlap), shop.zero, paused=True)
    answers = {"change": Messages(Change(trigger=shop.zero))}
    await crash_everywhere(turn, answers, value=state, workflow="schedule:job", ignore=[shop])
    assert len(await workflows(shop.store, prefix="job/")) == 1


async def test_skipped_runs_are_counted_until_a_run_starts():
    shop = Hourly()
    await schedule(shop.store, "job", "0 * * * *", overlap="skip")
    await shop.pass_by(2.5)
    (listed,) = await schedules(shop.store)
    assert (listed.skipped, listed.skipped_since) == (2, shop.zero + HOUR)
    await shop.pass_by(1)
    (listed,) = await schedules(shop.store)
    assert (listed.skipped, listed.skipped_since) == (0, None)


async def test_the_runs_of_a_pause_do_not_count_as_skipped_in_a_row():
    shop = Hourly()
    await schedule(shop.store, "job", "0 * * * *", overlap="skip")
    await pause(shop.store, "job")
    await shop.pass_by(2.5)
    await resume(shop.store, "job")
    await shop.pass_by(0.25)
    (listed,) = await schedules(shop.store)
    assert "skipped 3 runs" in listed.notice
    assert listed.skipped == 0
