"""`on_failure`: it runs once for each bad end, whatever the reason."""

import asyncio
from contextlib import nullcontext
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, GiveUp, Retry
from durable_core.errors import Misconfigured, OutcomeUnknown
from durable_flow import workflow
from durable_flow.jobs import CurrentJob, current_job
from durable_flow.runtime import Run, Worker, cancel

HOUR = timedelta(hours=1)


class Reports(list):
    def note(self, failed, number):
        self.append((number, failed))


@pytest.fixture
def reports():
    return Reports()


def as_reported(handle):
    """Returns the result of a job, with a reason that begins at the job's own exception."""
    return Failed(handle.result().reason.rpartition(f"{handle.id!r} failed: ")[2])


def broken(number):
    raise OSError("no space")


def test_it_runs_after_the_last_attempt_with_the_job_and_its_arguments(either):
    seen = []

    def on_failure(failed, when, language):
        seen.append((current_job(), "no space" in failed.reason, when.tzinfo, language))

    @either.declare(retry=Retry(attempts=3), on_failure=on_failure)
    def export(user: int, when: datetime, language: str = "en"):
        raise OSError("no space")

    berlin = ZoneInfo("Europe/Berlin")
    with pytest.raises(OSError, match="no space") if either.is_eager else nullcontext():
        export.options(key=7).delay(1, datetime(2027, 1, 1, tzinfo=berlin))
    for _ in range(5):
        either.settle(export, after=HOUR)
    assert seen == [(CurrentJob("export/7", "7", "export", 3), True, berlin, "en")]


def test_it_does_not_run_for_a_job_that_finishes_on_a_retry(either, reports):
    @either.declare(retry=Retry(attempts=2), on_failure=reports.note)
    def flaky(number):
        return 1 / (current_job().attempt - 1)

    handle = flaky.delay(1)
    for _ in range(3):
        either.settle(flaky, after=HOUR)
    assert (handle.result(), reports) == (Finished(1), [])


@pytest.mark.parametrize(
    "error", [GiveUp("gone"), OutcomeUnknown("other/1", "charge"), SystemExit(1), KeyError(1)]
)
def test_it_gets_the_result_of_the_job(bench, reports, error):
    @bench.declare(on_failure=reports.note)
    def job(number):
        raise error

    handle = job.delay(1)
    bench.settle(job)
    assert reports == [(1, as_reported(handle))]


def test_the_reason_begins_with_the_exception_of_the_job(either, reports):
    job = either.declare(broken, on_failure=reports.note)
    with pytest.raises(OSError, match="no space") if either.is_eager else nullcontext():
        job.delay(1)
    either.settle(job)
    assert reports == [(1, Failed("OSError: no space"))]


def test_the_job_has_ended_when_it_runs(bench):
    seen = []
    job = bench.declare(broken, on_failure=lambda: seen.append(job.handle(1).status().state))
    job.options(key=1).delay(1)
    bench.settle(job)
    assert seen == ["failed"]


def test_it_runs_for_a_job_that_is_cancelled_before_it_begins(bench, reports):
    job = bench.declare(broken, on_failure=reports.note)
    job.options(delay=HOUR).delay(1).cancel("not needed")
    bench.settle(job)
    assert reports == [(1, Failed("not needed", cancelled=True))]


def test_it_runs_for_a_job_that_is_cancelled_while_it_runs(bench, reports):
    @bench.declare(on_failure=reports.note)
    async def job(number):
        await cancel(bench.store(), current_job().id, "stop")
        await asyncio.Event().wait()

    job.delay(1)
    bench.settle(job)
    assert reports == [(1, Failed("stop", cancelled=True))]


def test_it_runs_in_eager_mode_for_a_job_that_is_cancelled(either, reports):
    inner = either.declare(broken, on_failure=reports.note)
    outer = either.job(lambda: inner.options(delay=HOUR).delay(1).cancel("no"), name="outer")
    outer.delay()
    either.settle(outer, inner)
    assert reports == [(1, Failed("no", cancelled=True))]


def test_it_runs_after_the_deadline(bench, reports):
    job = bench.declare(broken, on_failure=reports.note, deadline=HOUR)
    job.delay(1)
    bench.settle(job, after=2 * HOUR)
    assert reports == [(1, Failed("its deadline has passed", cancelled=True))]


def test_it_runs_for_a_job_that_kills_its_process(bench, reports):
    job = bench.declare(broken, on_failure=reports.note)
    handle = job.delay(1)

    async def crash(store):
        for lapses in range(8):
            (turn,) = await store.begin(timedelta(0), HOUR)
            marker = {"lapses": lapses, "crashes": lapses}
            await store.checkpointer.record(turn.holder, f"began:{turn.holder.token}", marker)
            bench.clock.advance(HOUR)

    bench.call(crash)
    bench.settle(job)
    assert "kills its process" in handle.result().reason
    assert reports == [(1, as_reported(handle))]
    bench.revive(handle.id)
    bench.settle(job)
    assert "no space" in handle.result().reason
    assert reports[1:] == [(1, as_reported(handle))]


def test_it_runs_for_a_job_whose_other_arguments_no_longer_fit(bench, reports):
    handle = bench.job(lambda number, gone: None, name="broken").delay(1, 2)
    job = bench.declare(broken, on_failure=reports.note)
    for _ in range(20):
        bench.settle(job, after=HOUR)
    assert reports == [(1, as_reported(handle))]


def test_a_revived_job_runs_again_and_each_bad_end_is_reported(bench, reports):
    results = [OSError("first"), OSError("second"), "done"]

    @bench.declare(on_failure=reports.note)
    def job(number):
        if isinstance(result := results.pop(0), Exception):
            raise result
        return result

    handle = job.delay(1)
    for _ in range(3):
        bench.settle(job)
        bench.revive(handle.id)
    assert [failed.reason.split()[-1] for _, failed in reports] == ["first", "second"]
    assert handle.result() == Finished("done")


@pytest.mark.parametrize("key", ["short", "ä" * 496])
def test_a_key_that_was_deleted_is_reported_again(bench, reports, key):
    job = bench.declare(broken, on_failure=reports.note)
    for number in (1, 2):
        handle = job.options(key=key).delay(number)
        bench.settle(job)
        bench.delete(handle.id)
    assert [number for number, _ in reports] == [1, 2]


@pytest.mark.parametrize("method", ["start_many", "fail", "arrive"])
def test_a_worker_that_is_cut_off_at_the_end_loses_and_repeats_nothing(bench, reports, method):
    """RUN-WORK-BAD-END"""
    runs = []

    @bench.declare(on_failure=reports.note)
    def job(number):
        runs.append(number)
        raise GiveUp("gone")

    async def refuse(*_, **__):
        raise Misconfigured("cut off")

    async def work():
        store = bench.store()
        store.__class__ = type("CutOff", (MemoryDurable,), {method: refuse})
        await Worker(store).settle([job])

    handle = job.delay(1)
    asyncio.run(work())
    for _ in range(2):
        bench.settle(job, after=HOUR)
    assert (runs, reports) == ([1], [(1, as_reported(handle))])


def test_it_is_retried_and_may_be_an_async_job(bench):
    calls = []

    @bench.declare
    async def alert(failed, **arguments):
        calls.append(arguments)
        if len(calls) == 1:
            raise OSError

    job = bench.declare(broken, on_failure=alert, queue="mail")
    job.delay(1)
    for _ in range(3):
        bench.settle(job, queue="mail", after=HOUR)
    assert calls == [{"number": 1}, {"number": 1}]


def test_it_runs_for_a_job_that_is_a_child(bench, reports):
    job = bench.declare(broken, on_failure=reports.note)

    @workflow
    async def parent(run: Run) -> None:
        await run.child("child", job.workflow, 1, {"number": 1})

    bench.start(parent, 1)
    bench.settle(parent, job)
    assert [number for number, _ in reports] == [1]


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ("alert", "takes a function"),
        (lambda failed, user: None, "takes 'user', and gets the job's"),
    ],
)
def test_what_cannot_be_called_is_refused_where_it_is_written(bench, given, message):
    with pytest.raises((TypeError, Misconfigured), match=message):
        bench.declare(broken, on_failure=given)


@pytest.mark.parametrize("options", [{"key": 1}, {"waiting_key": 1}])
def test_to_cancel_a_failed_job_is_no_second_bad_end(either, reports, options):
    """RUN-WORK-BAD-END: also once retention has purged the handler's workflow."""
    job = either.declare(broken, on_failure=reports.note)
    with pytest.raises(OSError, match="no space") if either.is_eager else nullcontext():
        job.options(**options).delay(1)
    either.settle(job)
    for handler in either.workflows(prefix="broken:on_failure/"):
        either.delete(handler.workflow)
    handle = job.handle(1 if "key" in options else "waiting:1")
    handle.cancel("never mind")
    either.settle(job, after=HOUR)
    either.settle(job, after=HOUR)
    assert handle.result().cancelled
    assert reports == [(1, Failed("OSError: no space"))]
