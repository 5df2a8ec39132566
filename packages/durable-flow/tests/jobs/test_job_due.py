"""`current_job().due`: the time for which a schedule has started a job."""

from datetime import UTC, date, datetime, timedelta

import pytest

from durable_core.errors import Misconfigured
from durable_flow import current_job

DAY = timedelta(days=1)


def test_a_job_knows_its_time_with_the_offset_of_its_zone(bench):
    seen = []

    @bench.declare
    def daily():
        seen.append(current_job().due)

    bench.schedule(daily, "@daily", zone="Asia/Tokyo", key="a/b")
    since = datetime(2020, 3, 1, tzinfo=UTC)
    bench.backfill(daily, since, since + DAY, key="a/b")
    bench.settle(daily)
    bench.trigger(daily, key="a/b")
    bench.settle(daily)
    daily.options(key="2020-03-01").delay()
    bench.settle(daily)
    backfilled, triggered, called = seen
    assert backfilled.isoformat() == "2020-03-02T00:00:00+09:00"
    assert (triggered, triggered.utcoffset()) == (bench.clock.now(), timedelta(hours=9))
    assert called is None


def test_on_failure_has_the_time_of_the_run_that_has_failed(bench):
    seen = []

    def report():
        seen.append(current_job().due)

    @bench.declare(cron="@daily", on_failure=report)
    def daily():
        raise OSError

    bench.start_worker(daily)
    due = bench.schedules()[0].next_run
    bench.settle(daily, after=DAY)
    assert seen == [due]


def required(due: datetime): ...
def optional(due: datetime | None = None): ...
def postponed(*, due: "datetime | None" = None): ...
def of_an_invoice(due: date | None = None): ...


@pytest.mark.parametrize("function", [required, optional, postponed])
def test_a_parameter_that_waits_for_the_due_time_is_refused(bench, function):
    with pytest.raises(Misconfigured, match=r"current_job\(\)\.due"):
        bench.declare(function, every=DAY)


def test_twin_a_parameter_of_that_name_may_mean_something_else(bench):
    jobs = [
        bench.declare(optional),
        bench.declare(of_an_invoice, every=DAY),
        bench.declare(required, every=DAY, input={"due": datetime(2020, 3, 1, tzinfo=UTC)}),
    ]
    bench.start_worker(*jobs)
    assert len(bench.schedules()) == 2


@pytest.mark.parametrize("function", [required, optional, postponed])
@pytest.mark.parametrize("options", [{}, {"input": None}, {"input": {}}])
def test_schedule_refuses_such_a_parameter_too(bench, function, options):
    job = bench.declare(function)
    for target in job, job.workflow:
        with pytest.raises(Misconfigured, match=r"current_job\(\)\.due"):
            bench.schedule(target, every=DAY, **options)
    assert not bench.workflows()


def test_twin_schedule_may_fill_the_parameter(bench):
    bench.schedule(bench.declare(of_an_invoice), every=DAY)
    bench.schedule(bench.declare(optional), every=DAY, input={"due": None})
    assert len(bench.schedules()) == 2


def test_a_stored_schedule_of_such_a_job_keeps_running(bench):
    job = bench.declare(optional)
    bench.schedule(job.workflow_name, every=DAY)
    bench.start_worker(job)
    bench.settle(job, after=DAY)
    assert [one.state for one in bench.workflows(prefix="optional/")] == ["finished"]
