"""`--max-runs`, `--max-memory`, `--kill-after` and a stalled worker, with real processes."""

import sys
from collections import Counter
from datetime import timedelta

import pytest
from supervised import FORK, is_alive, wait_for_end

from durable_core import Failed, Finished
from durable_flow.runtime import history

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform == "win32", reason="a supervisor needs POSIX"),
]


def test_max_runs_replaces_a_process_that_keeps_its_long_job(project):
    project.enqueue("slow", "long")
    with project.worker("--max-runs 3 --grace 0") as running:
        old = project.wait_for_run("long")
        project.enqueue("quick", *"abcde")
        for name in "abcde":
            assert project.outcome(f"quick/{name}") == Finished(name)
        assert is_alive(old)
        project.release()
        assert project.outcome("slow/long") == Finished("long")
        wait_for_end([old])
        assert running.stop() == 0
    assert list(Counter(pid for _, pid, _ in project.runs).values()) == [3, 3]
    assert {number for _, _, number in project.runs} == {"1", "2"}  # as each may open a port
    assert " ERROR " not in running.log


def test_a_process_works_beyond_max_runs_while_too_many_old_ones_are_left(project):
    project.enqueue("slow", *"abc")
    with project.worker(f"{FORK} --max-runs 1", max_retired=1, patience=2) as running:
        for name in "abc":
            project.wait_for_run(name)
        running.wait_for("is not replaced until one of its 1 old processes has ended")
        assert len({pid for _, pid, _ in project.runs}) == 2
        project.release()
        running.workers(3)
    assert len(project.runs) == 3


def test_a_recycled_process_waits_no_longer_than_within(project):
    project.enqueue("overlong", "a")
    with project.worker(f"{FORK} --max-runs 1 --option lease=1 --budget 1") as running:
        wait_for_end([project.wait_for_run("a")])
    assert "steps that are past their budget: overlong/a" in running.log


def test_max_memory_replaces_a_process_that_has_leaked(project):
    project.enqueue("quick", "before")
    project.enqueue("leaks", "leak")
    project.enqueue("quick", "after")
    with project.worker(f"{FORK} --max-memory 150MB -c 1") as running:
        assert project.outcome("quick/after") == Finished("after")
        assert running.stop() == 0
    assert project.pids("before") == project.pids("leak") != project.pids("after")
    assert "--max-memory is 150 MB" in running.log


def test_max_memory_waits_for_a_free_slot(project):
    project.enqueue("grows", "large")
    project.enqueue("quick", "next")
    with project.worker("--max-memory 150MB -c 1") as running:
        old = project.wait_for_run("large")
        running.wait_for("waits to replace a process")
        assert project.client.result("quick/next", wait=timedelta(seconds=1)) is None
        assert "replacing" not in running.log
        project.release()
        assert project.wait_for_run("next") != old


def test_max_memory_below_that_of_an_idle_process_is_logged_and_work_goes_on(project):
    with project.worker(f"{FORK} --max-memory 2MB") as running:
        running.wait_for("every run will cost a process")
        project.enqueue("quick", "a")
        assert project.outcome("quick/a") == Finished("a")
        running.workers(2)
        assert running.stop() == 0
    assert running.log.count("replacing") == 1


def test_stalled_processes_are_replaced_up_to_a_bound_and_keep_their_jobs(project):
    project.enqueue("hangs", "a")
    project.enqueue("quick", "between")
    project.enqueue("hangs", "b")
    project.enqueue("quick", "behind")
    with project.worker(
        f"{FORK} --processes 1 -c 1 --grace 0 --option lease=10", max_retired=1
    ) as running:
        running.wait_for("is not replaced until")
        assert project.outcome("quick/between") == Finished("between")
        assert not project.pids("behind")
        assert running.log.count("is ready") == 2
        project.release()
        for workflow in "hangs/a", "hangs/b", "quick/behind":
            assert isinstance(project.outcome(workflow), Finished)
    assert len(project.runs) == 4


def test_kill_after_fails_each_attempt_and_requeues_a_neighbour(project):
    project.enqueue("slow", "neighbour")
    project.enqueue("hangs_twice", "late")
    with project.worker(f"{FORK} --kill-after 0.1s --grace 1") as running:
        failed = project.outcome("hangs_twice/late")
        wait_for_end(project.pids("late"))
        project.release()
        assert project.outcome("slow/neighbour") == Finished("neighbour")
        assert running.stop() == 0
    assert isinstance(failed, Failed)
    assert "TimeoutError" in failed.reason
    assert len(set(project.pids("late"))) == 2
    assert "hangs_twice/late: the job is still running 0.1 s after its timeout" in running.log
    assert "hangs_twice/late: attempt failed" in running.log
    assert "TimeoutError: job 'hangs_twice/late' took longer" in running.log
    assert ", in hangs_twice\n" in project.client.failure("hangs_twice/late").trace


def test_kill_after_gives_a_neighbour_the_grace_period_and_ends_a_cancelled_job(project):
    project.enqueue("slow", "neighbour")
    with project.worker(f"{FORK} --kill-after 0 --grace 600") as running:
        old = project.wait_for_run("neighbour")
        project.enqueue("stuck", "late")
        project.wait_for_run("late")
        project.client.cancel("stuck/late")
        running.wait_for("after its cancellation")
        project.enqueue("quick", "meanwhile")
        assert project.outcome("quick/meanwhile") == Finished("meanwhile")
        assert is_alive(old)
        project.release()
        assert project.outcome("slow/neighbour") == Finished("neighbour")
        assert project.outcome("stuck/late").cancelled
        wait_for_end([old])
    assert len(project.runs) == 3


def test_kill_after_runs_the_exit_handlers_and_does_not_wait_for_one_that_hangs(project):
    project.enqueue("hangs_at_exit", "late")
    with project.worker("--kill-after 0.1", time_to_exit=600) as running:
        old = project.wait_for_run("late")
        running.wait_for(f"(pid {old}) exited with status 0")
    assert project.pids("exit") == [old]


def test_kill_after_ends_a_thread_that_an_async_job_has_left_but_not_its_neighbour(project):
    project.enqueue("slow", "neighbour")
    project.enqueue("leaves_thread", "late")
    with project.worker(f"{FORK} --kill-after 0.1 --grace 600", time_to_exit=600) as running:
        running.wait_for("leaves_thread/late: the job is still running 0.1 s after its timeout")
        running.wait_for("cannot be stopped. Give each blocking call a timeout. Until then --kill")
        old = project.wait_for_run("neighbour")
        project.release()
        assert project.outcome("slow/neighbour") == Finished("neighbour")
        running.wait_for(f"(pid {old}) exited with status 0")
    assert project.pids("neighbour") == project.pids("exit") == [old]
    assert "TimeoutError" in project.outcome("leaves_thread/late").reason


def test_a_process_that_left_threads_have_stalled_is_replaced_and_keeps_them(project):
    project.enqueue("leaves_thread", "late")
    with project.worker(f"{FORK} --processes 1 -c 1 --grace 0", time_to_exit=0) as running:
        running.workers(2)
        old = project.wait_for_run("late")
        assert is_alive(old)
        (project.folder / "go on").touch()
        wait_for_end([old])


def test_a_hung_thread_of_an_async_job_does_not_outlast_the_grace_period(project):
    project.enqueue("leaves_thread", "late")
    with project.worker("--grace 0.1") as running:
        project.outcome("leaves_thread/late")
        assert running.stop() == 0
    assert "ends with hung threads, left behind by leaves_thread/late" in running.log
    assert project.pids("exit")


def test_kill_after_ends_a_job_that_holds_the_gil(project):
    project.enqueue("freezes", "late")
    with project.worker("--kill-after 0.1 --option lease=2", time_to_exit=0.5) as running:
        failed = project.outcome("freezes/late")
    assert "--kill-after has killed its process" in failed.reason
    assert len(project.runs) == 1
    assert "is blocked, in freezes/late (the job)" in running.log
    assert ", in freezes\n" in project.client.failure("freezes/late").trace


def test_kill_after_does_not_take_a_step_named_run_for_a_job(project):
    project.enqueue("freezes_in_step", "late")
    with project.worker(f"{FORK} --kill-after 0.1 --option lease=2", time_to_exit=0.5) as running:
        running.wait_for("is blocked, in freezes_in_step/late (step 'run')")


def test_kill_after_loses_the_attempt_of_such_a_job_with_count_lost(project):
    project.enqueue("freezes_once", "late")
    with project.worker(f"{FORK} --kill-after 0.1 --option lease=2", time_to_exit=0.5):
        failed = project.outcome("freezes_once/late")
    assert "AttemptLost" in failed.reason
    assert len(project.runs) == 1


def test_a_job_that_is_killed_in_every_shutdown_is_not_suspected(project):
    project.enqueue("slow", "long")
    options = f"{FORK} --processes 1 --grace 0 --option lease=1"
    for restart in range(3):
        with project.worker(options, time_to_exit=3) as running:
            project.wait_for_run("long", restart + 1)
            assert running.stop() == 1
        assert "waits up to 0 s for slow/long (the job)" in running.log
    assert project.client.status("slow/long").lapses >= 2
    records = project.client.call(lambda store: store.checkpointer.load("slow/long"))
    assert history.crash_count(records) is None
