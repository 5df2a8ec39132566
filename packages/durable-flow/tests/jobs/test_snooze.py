"""`raise Snooze`, under a worker and in eager mode."""

import asyncio
import logging
import pickle
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta

import pytest

from durable_core.errors import Misconfigured
from durable_flow import (
    Finished,
    GiveUp,
    Limit,
    Retry,
    Run,
    Snooze,
    Worker,
    checkpoint,
    current_job,
    eager,
    last_checkpoint,
    workflow,
)
from durable_flow.runtime import WorkflowCache
from durable_flow.runtime.events import JobSnoozed, StepRaised

SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)


def scripted(bench, *errors, **options):
    """Returns a job that raises each error once, and the attempt number of each of its calls."""
    calls = []

    @bench.declare(**options)
    async def poll() -> str:
        calls.append(current_job().attempt)
        if len(calls) <= len(errors):
            raise errors[len(calls) - 1]
        return "done"

    return poll, calls


def snoozes(count, give_up_after=None):
    return [Snooze(MINUTE, give_up_after) for _ in range(count)]


def work(bench, *jobs, minutes=6):
    for _ in range(minutes):
        bench.settle(*jobs, after=MINUTE)


def end_of(bench, job):
    with suppress(Exception):  # eager mode also raises the failure
        job.options(key=1).delay()
    work(bench, job)
    return job.handle(1).result()


def test_twin_a_class_of_the_application_with_that_name_is_a_failure(either):
    class Snooze(Exception):
        delay = MINUTE

    poll, calls = scripted(either, Snooze(), Snooze(), retry=Retry(attempts=2))
    assert "Snooze" in end_of(either, poll).reason
    assert calls == [1, 2]


def test_twin_the_error_of_a_direct_call_is_retried_by_its_caller(either):
    poll, calls = scripted(either, OSError())

    @either.declare(retry=Retry())
    async def caller() -> str:
        return await poll()

    assert end_of(either, caller) == Finished("done")
    assert calls == [1, 2]


def test_a_snooze_uses_no_attempt_and_logs_nothing(either, caplog):
    """RUN-JOB-SNOOZE"""
    poll, calls = scripted(either, *snoozes(3))
    assert end_of(either, poll) == Finished("done")
    assert calls == [1, 1, 1, 1]
    assert not [one for one in caplog.records if one.levelno >= logging.WARNING]


@pytest.mark.parametrize("key", ["key", "waiting_key"])
def test_the_delay_is_exact_whatever_wakes_the_job(bench, key):
    """RUN-JOB-SNOOZE"""
    poll, calls = scripted(bench, *snoozes(2))
    handle = poll.options(**{key: 1}).delay()
    bench.settle(poll)
    poll.options(**{key: 1}).delay()
    asyncio.run(bench.store().scheduler.make_due(handle.id))
    bench.settle(poll, after=MINUTE - SECOND / 100)
    assert len(calls) == 1
    bench.settle(poll, after=SECOND / 100)
    assert len(calls) == 2


@pytest.mark.parametrize("count", [8, pytest.param(100, marks=pytest.mark.slow)])
@pytest.mark.parametrize("limit", [None, Limit("api", at_once=1, per_minute=5)])
def test_the_history_does_not_grow(bench, count, limit):
    """RUN-JOB-SNOOZE"""
    poll, calls = scripted(bench, *snoozes(count), limit=limit, timeout=HOUR)
    handle = poll.delay()
    work(bench, poll, minutes=2)
    after_two = handle.status().records
    work(bench, poll, minutes=count - 2)
    assert (len(calls), handle.status().records) == (count, after_two)


def test_earlier_failures_still_count(either):
    errors = Snooze(MINUTE), OSError("first"), Snooze(MINUTE), OSError("second")
    poll, calls = scripted(either, *errors, retry=Retry(attempts=2))
    assert "second" in end_of(either, poll).reason
    assert calls == [1, 1, 2, 2]


def test_a_backoff_between_snoozes_is_kept_and_then_forgotten(bench):
    errors = Snooze(MINUTE), OSError(), Snooze(MINUTE)
    poll, calls = scripted(bench, *errors, retry=Retry(first=HOUR, most=HOUR))
    handle = poll.delay()
    work(bench, poll)
    assert (handle.status().state, len(calls)) == ("retrying", 2)
    bench.settle(poll, after=HOUR)
    assert (handle.status().state, handle.status().reason) == ("sleeping", None)


def test_give_up_after_fails_the_job_and_calls_on_failure(either):
    """RUN-JOB-SNOOZE-BOUND"""
    failures = []

    def note(failed):
        failures.append(failed.error_type)

    poll, calls = scripted(either, *snoozes(9, 2 * MINUTE), retry=Retry(), on_failure=note)
    assert "give_up_after of 0:02:00" in end_of(either, poll).reason
    assert (len(calls), failures) == (3, ["GiveUp"])


@pytest.mark.parametrize("last", [Snooze(MINUTE, MINUTE), GiveUp("no"), OSError()], ids=repr)
def test_after_a_revival_the_time_counts_anew(bench, last):
    """RUN-JOB-SNOOZE-BOUND"""
    poll, calls = scripted(bench, Snooze(MINUTE), last, *snoozes(9, 2 * MINUTE))
    end_of(bench, poll)
    assert bench.revive(poll, 1)
    work(bench, poll)
    assert len(calls) == 2 + 3


def test_the_next_run_of_a_waiting_key_has_its_own_time(bench):
    poll, calls = scripted(bench, *snoozes(9, MINUTE))
    for _ in range(2):
        poll.options(waiting_key=1).delay()
        bench.settle(poll)
    work(bench, poll)
    assert len(calls) == 2 + 2


@pytest.mark.parametrize("by_deadline", [False, True])
def test_a_cancel_or_a_deadline_ends_a_snooze(bench, by_deadline):
    poll, calls = scripted(bench, Snooze(HOUR))
    handle = poll.options(deadline=MINUTE if by_deadline else None).delay()
    bench.settle(poll)
    if not by_deadline:
        handle.cancel()
    bench.settle(poll, after=MINUTE)
    assert handle.result().cancelled
    assert len(calls) == 1


def test_a_snooze_frees_the_slot_of_a_limit(bench):
    poll, _ = scripted(bench, Snooze(HOUR), limit=Limit("lock", at_once=1))
    handles = poll.delay(), poll.delay()
    bench.settle(poll)
    assert {handle.status().state for handle in handles} == {"sleeping", "finished"}


def test_a_checkpoint_outlasts_a_snooze(bench):
    @bench.declare
    def export() -> str:
        if (ticket := last_checkpoint(str)) is not None:
            return ticket
        checkpoint("ticket 7")
        raise Snooze(MINUTE)

    assert end_of(bench, export) == Finished("ticket 7")


def test_a_group_of_snoozes_takes_the_longest_delay(bench):
    group = ExceptionGroup("", [Snooze(MINUTE), ExceptionGroup("", [Snooze(HOUR)])])
    poll, _ = scripted(bench, group)
    handle = poll.delay()
    bench.settle(poll)
    assert handle.status().due == bench.clock.now() + HOUR


def test_only_a_group_with_another_error_is_a_failed_attempt(either):
    groups = ExceptionGroup("", snoozes(2)), ExceptionGroup("", [Snooze(HOUR), OSError()])
    poll, calls = scripted(either, *groups, retry=Retry())
    assert end_of(either, poll) == Finished("done")
    assert calls == [1, 1, 2]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("in_pool", [False, True])
def test_a_direct_call_never_repeats_its_caller(either, is_async, in_pool):
    """RUN-JOB-SNOOZE-OWN"""
    charges = []

    def plain():
        raise Snooze(MINUTE)

    async def awaited():
        raise Snooze(MINUTE) if either.is_eager else ExceptionGroup("", snoozes(2))

    receipt = either.declare(awaited if is_async else plain, name="receipt")
    call = (lambda: asyncio.run(receipt())) if is_async else receipt

    @either.declare(retry=Retry())
    def checkout():
        charges.append(1)
        with ThreadPoolExecutor() as pool:
            return pool.submit(call).result() if in_pool else call()

    assert "Job 'receipt' cannot snooze in a direct call" in end_of(either, checkout).reason
    assert charges == [1]


@pytest.mark.parametrize("retry", [None, Retry()])
@pytest.mark.parametrize("is_job", [False, True])
def test_in_a_step_it_is_a_failure_that_advises_a_child(bench, retry, is_job):
    """RUN-JOB-SNOOZE-OWN"""
    calls = []

    def poll() -> None:
        calls.append(1)
        raise Snooze(MINUTE)

    function = bench.declare(poll) if is_job else poll

    @workflow
    async def report(run: Run) -> None:
        await run.step("run", function, retry=retry)

    bench.start(report, 1)
    work(bench, report)
    assert "run.child(name, job.workflow, key, arguments)" in bench.result(report, 1).reason
    assert calls == [1]


def test_a_child_snoozes(bench):
    poll, _ = scripted(bench, *snoozes(2))

    @workflow
    async def report(run: Run) -> str:
        return await run.child("poll", poll.workflow, 1, {})

    bench.start(report, 1)
    work(bench, report, poll)
    assert bench.result(report, 1) == Finished("done")


def test_a_job_that_returns_it_has_not_finished(either):
    @either.declare(retry=Retry())
    async def poll():
        return Snooze(MINUTE)

    assert "write `raise Snooze(...)`" in end_of(either, poll).reason


def test_a_group_with_another_error_does_not_advise_to_write_a_job(bench):
    poll, _ = scripted(bench, ExceptionGroup("", [Snooze(HOUR), OSError("no disk")]))
    reason = end_of(bench, poll).reason
    assert "the group has another error" in reason
    assert "no disk" in reason


def test_with_count_lost_it_is_a_failure(either):
    poll, calls = scripted(either, Snooze(MINUTE), retry=Retry(count_lost=True))
    assert "poll in another job" in end_of(either, poll).reason
    assert calls == [1]


def test_an_observer_can_tell_a_snooze_and_the_cache_keeps_none(bench):
    poll, _ = scripted(bench, Snooze(MINUTE))
    events = []
    handle = poll.delay()
    worker = Worker(bench.store(), observer=events.append, cache=WorkflowCache())
    asyncio.run(worker.settle([poll]))
    raised = [event for event in events if isinstance(event, StepRaised)]
    assert raised == [JobSnoozed(handle.id, 1, "run", "Snooze")]
    assert "life:cached" not in asyncio.run(bench.store().checkpointer.load(handle.id))


@pytest.mark.parametrize("delay", [timedelta(0), -HOUR])
def test_even_without_a_delay_the_job_leaves_its_worker(bench, delay):
    poll, _ = scripted(bench, Snooze(delay))
    handle = poll.delay()
    bench.settle(poll)
    assert handle.status().due == bench.clock.now() + timedelta(milliseconds=50)


@pytest.mark.parametrize(("bound", "error"), [(None, Misconfigured), (1_000 * HOUR, GiveUp)])
def test_eager_mode_does_not_repeat_for_ever(bench, bound, error):
    @bench.declare
    def endless():
        raise Snooze(SECOND, give_up_after=bound)

    with eager(), pytest.raises(error, match="snooze"):
        endless.delay()


@pytest.mark.parametrize("arguments", [(30,), (None,), (MINUTE, 600)])
def test_its_times_are_timedeltas(arguments):
    with pytest.raises(TypeError, match="of Snooze must be a timedelta"):
        Snooze(*arguments)


def test_it_can_come_from_a_process_pool():
    copy = pickle.loads(pickle.dumps(Snooze(MINUTE, give_up_after=HOUR)))
    assert (copy.delay, copy.give_up_after) == (MINUTE, HOUR)


def test_the_log_names_a_step_called_run_but_not_that_of_a_job(bench, caplog):
    poll, _ = scripted(bench, OSError(), OSError(), retry=Retry(attempts=2))
    end_of(bench, poll)
    assert [("step 'run'" in line) for line in caplog.messages] == [False, False]
    caplog.clear()

    @workflow
    async def report(run: Run) -> None:
        await run.step("run", int, "no number", returns=int, retry=Retry(attempts=2))

    bench.start(report, 1)
    work(bench, report)
    assert [("step 'run'" in line) for line in caplog.messages] == [True, True]
