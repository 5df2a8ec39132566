"""RUN-SCHEDULE-KEPT: the schedule of a job while workers of two deploys run side by side."""

import asyncio
from datetime import timedelta

import pytest

from durable_flow.jobs import Snooze
from durable_flow.jobs._cron import list_crons

HOUR = timedelta(hours=1)
SECOND = timedelta(seconds=1)
CREATED = "schedule:purge was deleted or lost, and is created again"


def purge(): ...


def never_ends():
    raise Snooze(1000 * HOUR)


def states(bench):
    return [one.state for one in bench.workflows(prefix="purge/")]


def test_a_schedule_that_an_old_worker_deletes_comes_back_with_the_run_that_was_due(bench, caplog):
    """RUN-SCHEDULE-KEPT"""
    job = bench.declare(purge, every=HOUR)
    check = bench.start_worker(job)
    for times in (1, 2):
        bench.start_worker(bench.declare(purge))
        assert bench.schedules() == []
        bench.clock.advance(HOUR)
        check()
        bench.settle(job)
        check()
        assert states(bench) == ["finished"] * times
        assert caplog.text.count(CREATED) == times


def test_a_removed_cron_ends_when_the_old_worker_has_stopped(bench):
    check_of_old = bench.start_worker(bench.declare(purge, every=HOUR))
    check_of_new = bench.start_worker(bench.declare(purge))
    check_of_old()
    assert len(bench.schedules()) == 1
    check_of_new()
    assert bench.schedules() == []


def test_a_running_old_worker_leaves_the_schedule_of_a_later_deploy_alone(bench):
    check_of_old = bench.start_worker(bench.declare(purge))
    bench.start_worker(bench.declare(purge, every=HOUR))
    check_of_old()
    assert len(bench.schedules()) == 1


@pytest.mark.parametrize("remaining", [HOUR, 2 * HOUR])
def test_the_plan_of_the_worker_that_remains_wins(bench, remaining):
    def start_worker(every):
        return bench.start_worker(bench.declare(purge, every=every))

    check_of_old = start_worker(HOUR)
    checks = {2 * HOUR: start_worker(2 * HOUR)}
    check_of_old()
    assert bench.schedules()[0].every == 2 * HOUR
    checks[HOUR] = start_worker(HOUR)  # a restart, or a rollback
    for check in [*checks.values(), *checks.values(), checks[2 * HOUR], checks[remaining]]:
        check()
    assert bench.schedules()[0].every == remaining


@pytest.mark.parametrize("first_check", [0, 20])
def test_a_period_gets_one_run_while_two_workers_undo_each_others_plan(bench, first_check):
    """RUN-SCHEDULE-KEPT: the plans would take turns, and be due both or neither."""
    old, new = (bench.declare(purge, cron=f"{minute} * * * *") for minute in (3, 4))
    now = bench.clock.now()
    bench.clock.advance(now.replace(minute=0, second=0) + HOUR + (first_check + 10) * SECOND - now)
    _, *checks = (bench.start_worker(job) for job in (old, new, old))
    for check in checks * 7:
        bench.settle(old, after=20 * SECOND)
        check()
    assert states(bench) == ["finished"]


@pytest.mark.parametrize("every", [10 * SECOND, HOUR])
def test_a_worker_that_gives_way_still_wins_once_it_is_alone(bench, every):
    old, new = (bench.declare(purge, every=one) for one in (2 * every, every))
    bench.start_worker(old)
    check = bench.start_worker(new)
    bench.start_worker(old)
    check()
    bench.clock.advance(bench.schedules()[0].next_run - bench.clock.now() - SECOND)
    bench.start_worker(old)
    for _ in range(2):
        check()
        bench.settle(new, after=20 * SECOND)
    assert bench.schedules()[0].every == every


def test_a_replaced_process_still_deletes_a_removed_cron(bench):
    bench.start_worker(bench.declare(purge, every=HOUR))
    (declared,) = list_crons(bench.store(), [bench.declare(purge).workflow], "default")
    asyncio.run(declared.mend())
    assert bench.schedules() == []


@pytest.mark.parametrize("how", ["pause", "cancel"])
def test_a_stopped_job_does_not_run_while_a_deploy_removes_its_cron(bench, caplog, how):
    """RUN-SCHEDULE-KEPT"""
    old = bench.declare(purge, every=HOUR)
    check_of_old = bench.start_worker(old)
    if how == "pause":
        bench.pause_schedule(old)
    else:
        bench.cancel("schedule:purge")
    bench.settle(old)
    check_of_new = bench.start_worker(bench.declare(purge))
    for _ in range(2):
        check_of_new()
        check_of_old()
        bench.settle(old, after=HOUR)
    assert states(bench) == []
    assert caplog.text.count("is not deleted although its job no longer has cron=") == 1


def test_a_deleted_schedule_comes_back_with_its_pause_and_the_latest_plan(bench):
    check_of_old = bench.start_worker(bench.declare(purge, every=HOUR))
    bench.start_worker(bench.declare(purge, every=2 * HOUR))
    bench.pause_schedule("purge")
    check_of_old()
    bench.delete("schedule:purge")
    check_of_old()
    assert [(one.every, one.paused) for one in bench.schedules()] == [(2 * HOUR, True)]


def test_a_cancelled_schedule_begins_anew_once_it_is_deleted(bench):
    job = bench.declare(purge, every=HOUR, missed="each")
    check = bench.start_worker(job)
    bench.cancel("schedule:purge")
    bench.settle(job)
    check()
    bench.settle(job, after=5 * HOUR)
    bench.delete("schedule:purge")
    check()
    bench.settle(job, after=HOUR)
    assert states(bench) == ["finished"]


@pytest.mark.parametrize("overlap", ["skip", "queue", "cancel"])
def test_a_run_that_began_after_the_last_check_is_not_due_again(bench, overlap):
    job = bench.job(never_ends, name="purge", every=HOUR, overlap=overlap)
    check = bench.start_worker(job)
    bench.settle(job, after=HOUR)
    (before,) = bench.schedules()
    bench.delete("schedule:purge")
    check()
    bench.settle(job, after=SECOND)
    assert bench.schedules() == [before]
    assert bench.result(before.last_run) is None


def test_a_schedule_that_an_old_worker_takes_to_its_queue_is_fetched_when_overdue(bench):
    job = bench.declare(purge, every=HOUR, queue="night")
    check = bench.start_worker(job, queue="night")
    bench.start_worker(bench.declare(purge, every=HOUR))
    check()
    assert bench.status("schedule:purge").other_queue == ""
    bench.clock.advance(2 * HOUR)
    check()
    bench.settle(job, queue="night")
    assert states(bench) == ["finished"]


def test_two_deploys_do_not_take_an_overdue_schedule_from_each_other_at_once(bench):
    check_of_new = bench.start_worker(bench.declare(purge, every=HOUR, queue="new"), queue="new")
    check_of_old = bench.start_worker(bench.declare(purge, every=HOUR))
    bench.clock.advance(2 * HOUR)
    check_of_new()
    check_of_old()
    assert bench.status("schedule:purge").other_queue == "new"


def test_a_paused_schedule_is_fetched_when_a_trigger_waits_in_the_other_queue(bench):
    job = bench.declare(purge, cron="@yearly", queue="night")
    check = bench.start_worker(job, queue="night")
    bench.pause_schedule(job)
    bench.start_worker(bench.declare(purge, cron="@yearly"))
    bench.trigger(job)
    bench.clock.advance(HOUR)
    check()
    bench.settle(job, queue="night")
    assert states(bench) == ["finished"]
