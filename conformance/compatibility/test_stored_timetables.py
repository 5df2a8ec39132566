"""A schedule that a release has left amid a retry, a backfill or a move goes on from there."""

from datetime import timedelta
from zoneinfo import ZoneInfo

from conformance.compatibility import timetables
from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from conformance.compatibility.timetables import DAYS, TICK, Reports, declare, run_of
from durable_core import Finished
from durable_flow.runtime import result
from durable_flow.schedule import pause, schedules, trigger

OFFSET_OF_TICK = timedelta(seconds=10.0363)


async def listed(store, name):
    (found,) = [one for one in await schedules(store) if one.name == name]
    return found


async def runs_of(store, name):
    return [one.workflow for one in await store.workflows(prefix=f"{name}/")]


async def check_a_retried_run_gets_its_turn(store, reports):
    key = timetables.RETRIED
    await reports.end(store, key, run_of(key, DAYS[1]))
    assert reports.begun == [run_of(key, DAYS[0])]


async def check_no_later_run_cancels_an_admitted_one(store, reports):
    key = timetables.ADMITTED
    admitted, later = run_of(key, DAYS[0]), await trigger(store, "report", key=key)
    await reports.settle(store)
    assert later not in reports.begun
    await reports.end(store, key, admitted)
    assert await result(store, admitted) == Finished(None)
    assert reports.begun[-1] == later


async def check_a_backfill_passes_over_a_run_of_the_former_zone(store, reports):
    key = timetables.REZONED
    first, _, third = (run_of(key, day.astimezone(ZoneInfo(timetables.ZONE))) for day in DAYS)
    await reports.end(store, key, first)
    assert await runs_of(store, f"report/{key}") == [first, run_of(key, DAYS[1]), third]


async def check_a_stopped_backfill_starts_no_more(store, reports):
    key = timetables.STOPPED
    await reports.end(store, key, run_of(key, DAYS[0]))
    assert await runs_of(store, f"report/{key}") == [run_of(key, DAYS[0])]
    assert not (await listed(store, f"report/{key}")).is_backfilling


async def check_the_jitter_keeps_its_offset(store):
    tick = await listed(store, "tick")
    assert (tick.every, tick.jitter, tick.missed) == (TICK, TICK, "last")
    past_the_interval = timedelta(seconds=tick.next_run.timestamp()) % TICK
    assert abs(past_the_interval - OFFSET_OF_TICK) < timedelta(milliseconds=1)
    first, *_ = await runs_of(store, "tick")
    assert (await result(store, first, timedelta)).value > OFFSET_OF_TICK


@cases_of("timetables")
async def test_retries_and_backfills_continue_in_their_order(fixture):
    reports = Reports()
    async with restored(fixture) as (store, _):
        await reports.settle(store)
        assert reports.begun == []
        await check_the_jitter_keeps_its_offset(store)
        await check_a_retried_run_gets_its_turn(store, reports)
        await check_no_later_run_cancels_an_admitted_one(store, reports)
        await check_a_backfill_passes_over_a_run_of_the_former_zone(store, reports)
        await check_a_stopped_backfill_starts_no_more(store, reports)


@cases_of("timetables")
async def test_the_next_call_completes_a_move_with_its_backfill(fixture):
    key, reports = timetables.MOVING, Reports()
    async with restored(fixture) as (store, url):
        await pause(store, "report", key=key)
        async with fixture.layout.open(url, timetables.OTHER_QUEUE) as other:
            await reports.settle(other)
    assert reports.begun == [run_of(key, DAYS[0])]


@cases_of("timetables")
async def test_a_cancelled_schedule_comes_back_paused_after_retention(fixture):
    name = f"report/{timetables.CANCELLED}"
    async with restored(fixture) as (store, _):
        await store.delete(f"schedule:{name}")  # as retention does
        await declare(store, timetables.CANCELLED)
        assert (await listed(store, name)).paused
