"""Schedules with a queue, tags or a deadline."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
from shop import HOUR, Without

from durable_core import Failed, Finished, keys
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.runtime import Run
from durable_flow.schedule import schedule

MINUTE = timedelta(minutes=1)
OPTIONS = {"queue": "checks", "tags": {"site": 7}, "deadline": MINUTE}
TIMED_OUT = Failed("its deadline has passed", cancelled=True)


@workflow
async def health(run: Run, site: object) -> object:
    await run.sleep("hang", 10 * MINUTE)
    return site


def poll(): ...


def stored_input(bench):
    return bench.call(lambda store: store.checkpointer.load("schedule:health"))[keys.INPUT]


def test_only_options_are_packed_into_the_input_of_a_plan(bench, caplog):
    bench.schedule(health, "@hourly", missed="last")
    assert stored_input(bench)["plan"] == {
        "cron": "0 * * * *",
        "zone": "UTC",
        "missed": "last",
        "overlap": "allow",
        "is_of_job": False,
        "every": None,
        "input": None,
        "is_of_settings": False,
    }
    bench.schedule(health, "@hourly", input="needs a worker of 0.8 or later: {}")
    run = bench.trigger(health)
    bench.settle(health)
    bench.settle(health, after=10 * MINUTE)
    assert bench.result(run) == Finished("needs a worker of 0.8 or later: {}")
    assert not caplog.messages


def test_twin_a_schedule_from_the_store_of_another_queue_stays_there(bench, caplog):
    asyncio.run(schedule(bench.store("checks"), health, "@hourly", missed="last"))
    bench.schedule(health, "@daily", missed="last")
    run = bench.trigger(health)
    bench.settle(health, queue="checks")
    assert bench.status(run).other_queue == "checks"
    assert not caplog.messages


def test_every_run_gets_the_options_from_the_workers_of_that_queue_alone(bench, caplog):
    """RUN-SCHEDULE-OPTIONS"""
    bench.clock.advance(MINUTE)
    for _ in range(2):
        bench.schedule(health, "@hourly", key=7, input="shop", **OPTIONS)
    bench.trigger(health, key=7)
    bench.backfill(health, bench.clock.now() - HOUR, bench.clock.now(), key=7)
    bench.settle(health, queue="checks", after=HOUR)
    runs = bench.runs(health, tags={"site": 7}, values=True)
    assert [one.input for one in runs] == ["shop"] * 3
    assert not caplog.messages
    bench.settle(health, queue="checks", after=MINUTE)
    assert [bench.result(health, one.key) for one in runs] == [TIMED_OUT] * 3


def test_the_last_call_wins(bench, caplog):
    """RUN-SCHEDULE-OPTIONS"""
    for options in {}, OPTIONS, {"tags": {}}:
        bench.schedule(health, "@yearly", missed="last", **options)
        run = bench.trigger(health)
        bench.settle(health, after=MINUTE, queue=options.get("queue", "default"))
        (one,) = set(bench.schedules())
        shown = one.queue, one.tags, one.deadline, one.input
        started = bench.status(run).other_queue, bench.tags_of(run)
        if options == OPTIONS:
            assert shown == ("checks", {"site": "7"}, MINUTE, None)
            assert started == ("checks", {"site": "7"})
        else:
            assert shown == (None, None, None, None)
            assert started == ("", {})
    assert stored_input(bench)["plan"]["input"] is None
    assert not caplog.messages


def test_a_deadline_ends_a_run_behind_which_the_next_is_queued(bench):
    bench.schedule(health, every=MINUTE, missed="last", overlap="queue", deadline=2 * MINUTE)
    for _ in range(8):
        bench.settle(health, after=MINUTE)
    *_, second, first = bench.runs(health)
    assert [bench.result(health, one.key) for one in (first, second)] == [TIMED_OUT] * 2


@pytest.mark.parametrize(
    ("options", "queue", "end"),
    [({}, "jobs", TIMED_OUT), ({"queue": "checks", "deadline": HOUR}, "checks", Finished(None))],
)
def test_the_options_of_a_job_are_the_defaults(bench, options, queue, end):
    """RUN-SCHEDULE-OPTIONS"""
    job = bench.declare(poll, queue="jobs", tags={"team": "a", "site": 0}, deadline=MINUTE)
    bench.schedule(job, "@yearly")
    bench.schedule(job, "@yearly", tags={"site": 7}, **options)
    run = bench.trigger(job)
    bench.settle(job)
    bench.settle(job, queue=queue, after=2 * MINUTE)
    assert (bench.result(run), bench.tags_of(run)) == (end, {"team": "a", "site": "7"})


@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"queue": ""}, ValueError, "the queue"),
        ({"queue": 1}, TypeError, "the queue"),
        ({"tags": ["a"]}, TypeError, "must be a mapping"),
        ({"tags": {"a": None}}, TypeError, "tag 'a'"),
        ({"tags": {f"t{n}": n for n in range(keys.MAX_TAGS)}}, ValueError, "the limit is"),
        ({"deadline": 0}, TypeError, "how long each run may take"),
        ({"deadline": datetime(2030, 1, 1, tzinfo=UTC)}, TypeError, "how long each run may take"),
        ({"deadline": timedelta(0)}, ValueError, "the deadline"),
        ({"deadline": timedelta.max}, ValueError, "the deadline"),
    ],
)
def test_a_bad_option_is_refused_before_anything_is_written(bench, options, error, message):
    with pytest.raises(error, match=message) as raised:
        bench.schedule(bench.declare(poll, tags={"team": "a"}), "@daily", key=7, **options)
    assert "schedule:poll/7" in str(raised.value)
    assert not bench.workflows()


def test_too_many_tags_with_those_of_the_job_skip_runs_until_the_next_call(bench):
    job = bench.declare(poll, tags={"team": "a"})
    bench.schedule("poll", "@hourly", tags={f"t{n}": n for n in range(keys.MAX_TAGS)})
    bench.settle(job, after=HOUR)
    (listed,) = bench.schedules()
    assert listed.skipped == 1
    assert "the limit is 100. The job's tags count too" in listed.notice

    bench.schedule("poll", "@hourly", tags={"site": 7})
    bench.settle(job, after=HOUR)
    assert len(bench.runs(job, tags={"team": "a", "site": 7})) == 1


@pytest.mark.parametrize("name", OPTIONS)
def test_a_store_without_start_options_refuses_them(bench, name):
    with pytest.raises(Misconfigured, match=r"does not support .* of schedule:health"):
        asyncio.run(
            schedule(Without(bench.store()), health, "@daily", input=1, **{name: OPTIONS[name]})
        )
    assert not bench.workflows()
