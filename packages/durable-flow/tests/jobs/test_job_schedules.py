"""The `cron` of a job, through deploys that change, move and remove it."""

from datetime import timedelta

import pytest

from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.runtime import Run

HOUR = timedelta(hours=1)


def nightly(number=7):
    return number


def other(): ...


def pass_hours(bench, count, *jobs, queue="default"):
    for _ in range(count):
        bench.settle(*jobs, queue=queue, after=HOUR)


def runs(bench):
    return bench.workflows(prefix="nightly/")


def test_two_workers_apply_one_schedule_and_its_runs_have_the_options_of_the_job(bench):
    job = bench.declare(nightly, cron="@hourly", tags={"kind": "cron"}, zone="Asia/Tokyo")
    bench.start_worker(job)
    bench.start_worker(job)
    pass_hours(bench, 2, job)
    assert [(one.name, one.zone) for one in bench.schedules()] == [("nightly", "Asia/Tokyo")]
    assert [bench.result(one.workflow).value for one in runs(bench)] == [7, 7]
    assert len(bench.workflows(tags={"kind": "cron"})) == 2


def test_a_removed_cron_deletes_its_schedule(bench, caplog):
    bench.start_worker(bench.declare(nightly, cron="@hourly"))
    job = bench.declare(nightly)
    bench.start_worker(job)
    pass_hours(bench, 2, job)
    assert (bench.schedules(), runs(bench)) == ([], [])
    assert "schedule:nightly is deleted" in caplog.text


def test_a_schedule_that_was_made_by_hand_stays(bench):
    job = bench.declare(nightly)
    bench.schedule(job, "@hourly")
    bench.start_worker(job)
    pass_hours(bench, 2, job)
    assert [one.state for one in runs(bench)] == ["finished"] * 2


def test_a_schedule_whose_job_is_gone_keeps_one_run_and_says_so(bench, caplog):
    job = bench.declare(nightly, cron="@hourly")
    bench.start_worker(job)
    pass_hours(bench, 5, bench.declare(other))
    assert len(runs(bench)) == 1
    assert "delete schedule:nightly" in bench.schedules()[0].notice
    assert caplog.text.count("no worker has the job") == 4
    pass_hours(bench, 1, job)
    assert [one.state for one in runs(bench)] == ["finished"] * 2


def test_a_schedule_follows_its_job_to_another_queue(bench):
    bench.start_worker(bench.declare(nightly, cron="@hourly"))
    bench.pause_schedule("nightly")
    job = bench.declare(nightly, cron="@hourly", queue="night")
    bench.start_worker(job, queue="night")
    bench.start_worker(job)
    assert bench.schedules()[0].paused
    bench.resume_schedule(job)
    pass_hours(bench, 2, job, queue="night")
    assert [one.state for one in runs(bench)] == ["finished"] * 2


def test_the_functions_of_schedules_take_a_workflow(bench):
    @workflow(name="nightly")
    async def report(run: Run):
        return "done"

    bench.schedule(report, "@yearly")
    run = bench.trigger(report)
    bench.settle(report)
    assert bench.result(run).value == "done"


def test_what_a_schedule_could_not_start_is_refused(bench):
    @workflow
    async def order(run: Run, number: int): ...

    with pytest.raises(Misconfigured, match="cannot be started with this input"):
        bench.schedule(order, "@daily")
    with pytest.raises(Misconfigured, match="needs the argument 'number'"):
        bench.schedule(bench.job(lambda number: None, name="job"), "@daily")
    assert bench.schedules() == []


def double(number: int):
    return 2 * number


def test_a_job_declares_an_interval_and_its_arguments(bench):
    job = bench.declare(double, every=HOUR, input={"number": 4})
    bench.start_worker(job)
    pass_hours(bench, 2, job)
    assert [bench.result(one.workflow).value for one in bench.workflows(prefix="double/")] == [8, 8]
    bench.start_worker(bench.declare(double))
    assert bench.schedules() == []


def test_the_input_of_a_job_may_fill_its_variable_keywords(bench):
    job = bench.job(lambda **given: given, name="job", every=HOUR, input={"any": 1})
    bench.start_worker(job)
    pass_hours(bench, 1, job)
    assert bench.result(bench.schedules()[0].last_run).value == {"any": 1}


def test_a_job_has_a_schedule_for_each_key(bench):
    job = bench.declare(double)
    for number in (1, 2):
        bench.schedule(job, every=HOUR, key=number, input={"number": number})
    bench.start_worker(job)
    pass_hours(bench, 1, job)
    assert [bench.result(one.last_run).value for one in bench.schedules()] == [2, 4]
    with pytest.raises(Misconfigured, match="cannot be enqueued with these arguments"):
        bench.schedule(job, every=HOUR, input={"number": "one"})


@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"every": HOUR}, Misconfigured, "give 'number' a default, or a value in input="),
        ({"every": HOUR, "input": {"numbr": 1}}, Misconfigured, "give 'number' a default"),
        ({"every": HOUR, "input": {"number": 1, "tims": 2}}, Misconfigured, "'tims' in its input="),
        ({"every": HOUR, "input": 1}, TypeError, "a dict of its arguments"),
        ({"every": HOUR, "cron": "@daily"}, TypeError, "either a cron expression"),
        ({"input": {"number": 1}}, TypeError, "needs cron= or every="),
    ],
)
def test_a_wrong_interval_or_input_is_refused_at_the_declaration(bench, options, error, message):
    with pytest.raises(error, match=message):
        bench.declare(double, **options)
