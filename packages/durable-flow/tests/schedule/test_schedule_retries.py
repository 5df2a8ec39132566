"""RUN-SCHEDULE-RETRY: failed runs that are retried, and the schedule's `overlap`."""

from datetime import timedelta

import pytest
from shop import HOUR, Shop

from durable_core import Failed, Finished, GiveUp
from durable_flow.jobs import Snooze, current_job
from durable_flow.runtime import Run, cancel, delete, result, revive, start, status
from durable_flow.schedule import _plan, _state, pause, schedule, trigger

MINUTE = timedelta(minutes=1)
ONE_AT_A_TIME = "+-" * 3


class Incident(Shop):
    """A bug fails runs. Without it, a run takes five minutes, and logs its beginning and end."""

    has_bug = True

    async def check(self) -> None:
        if self.has_bug:
            raise GiveUp("a bug")

    async def sync(self, run: Run):
        await run.step("check", self.check)
        await run.step("begin", self.note, "+")
        await run.sleep("work", 5 * MINUTE)
        await run.step("end", self.note, "-")

    async def pass_by(self, minutes):
        for _ in range(minutes):
            await self.settle({"sync": self.sync}, MINUTE)
        return "".join(self.log)

    async def fail_and_retry(self, overlap="skip"):
        await schedule(self.store, "sync", "@yearly", overlap=overlap)
        runs = []
        for _ in range(3):
            runs.append(await trigger(self.store, "sync"))
            await self.pass_by(1)
        self.has_bug = False
        for run in runs:
            assert await revive(self.store, run)
        return runs


@pytest.mark.parametrize("overlap", ["skip", "queue", "cancel", "allow"])
async def test_retried_runs_go_one_at_a_time_unless_they_may_overlap(overlap):
    """RUN-SCHEDULE-RETRY: also while the schedule is paused."""
    incident = Incident()
    await incident.fail_and_retry(overlap)
    await pause(incident.store, "sync")
    assert await incident.pass_by(20) == ("+++---" if overlap == "allow" else ONE_AT_A_TIME)


@pytest.mark.parametrize(("overlap", "runs"), [("skip", 3), ("queue", 4), ("cancel", 4)])
async def test_a_new_run_neither_overlaps_nor_cancels_a_retried_one(overlap, runs):
    incident = Incident()
    await incident.fail_and_retry(overlap)
    await incident.pass_by(2)
    await trigger(incident.store, "sync")
    assert await incident.pass_by(25) == "+-" * runs


async def test_a_retried_run_waits_for_a_regular_one_and_says_so():
    incident = Incident()
    await schedule(incident.store, "sync", "@yearly", overlap="skip")
    failed = await trigger(incident.store, "sync")
    await incident.pass_by(1)
    incident.has_bug = False
    await trigger(incident.store, "sync")
    await incident.pass_by(1)
    await revive(incident.store, failed)
    assert await incident.pass_by(2) == "+"
    assert await result(incident.store, failed) is None
    (wait,) = (await status(incident.store, failed)).waiting
    assert wait.key == "its turn in the schedule"
    assert await incident.pass_by(12) == "+-+-"


async def test_a_run_that_fails_again_takes_its_turn_again():
    incident = Incident()
    runs = await incident.fail_and_retry()
    incident.has_bug = True
    assert await incident.pass_by(5) == ""
    incident.has_bug = False
    for run in runs:
        assert await revive(incident.store, run)
    assert await incident.pass_by(20) == ONE_AT_A_TIME


async def test_runs_for_which_the_schedule_has_no_room_ask_again(monkeypatch):
    monkeypatch.setattr(_state, "_MOST_RETRIES", 1)
    incident = Incident()
    await incident.fail_and_retry()
    assert await incident.pass_by(22) == ONE_AT_A_TIME


async def test_a_schedule_that_is_created_again_keeps_the_turns():
    incident = Incident()
    await incident.fail_and_retry()
    await incident.pass_by(2)
    await delete(incident.store, "schedule:sync")
    await schedule(incident.store, "sync", "@yearly", overlap="skip")
    assert await incident.pass_by(20) == ONE_AT_A_TIME


@pytest.mark.parametrize("end", [cancel, delete])
async def test_a_waiting_run_can_be_ended_and_holds_up_no_other(end):
    incident = Incident()
    runs = await incident.fail_and_retry()
    await incident.pass_by(2)
    for run in runs:
        if (await status(incident.store, run)).waiting[0].key != "work":
            await end(incident.store, run)
            break
    await incident.pass_by(1)
    assert isinstance(await result(incident.store, run), Failed) == (end is cancel)
    assert await incident.pass_by(12) == "+-+-"


@pytest.mark.parametrize("end", [cancel, delete])
async def test_no_run_waits_for_a_schedule_that_has_ended(end):
    incident = Incident()
    await incident.fail_and_retry()
    await incident.pass_by(1)
    await end(incident.store, "schedule:sync")
    assert (await incident.pass_by(10)).count("-") == 3


async def test_twin_a_workflow_with_a_time_as_its_key_needs_no_schedule():
    incident = Incident()
    run = f"sync/{(incident.clock.now() - HOUR).isoformat()}"
    await start(incident.store, run)
    await incident.pass_by(1)
    incident.has_bug = False
    await revive(incident.store, run)
    assert await incident.pass_by(1) == "+"


def test_a_cancelled_job_that_is_run_again_takes_its_turn(bench):
    begun = []

    @bench.declare
    def sync():
        begun.append(current_job().id)
        raise Snooze(HOUR)

    bench.schedule(sync, "@yearly", overlap="cancel")
    runs = []
    for _ in range(2):
        runs.append(bench.trigger(sync))
        for _ in range(2):
            bench.settle(sync, after=MINUTE)
    first, second = (sync.handle(run.removeprefix("sync/")) for run in runs)
    assert first.rerun()
    bench.settle(sync, after=MINUTE)
    assert begun == runs
    second.cancel()
    for _ in range(2):
        bench.settle(sync, after=MINUTE)
    assert begun == [*runs, first.id]


def test_the_next_run_does_not_cancel_a_retried_one_that_no_worker_has_taken(bench):
    errors = [GiveUp("a bug")]

    @bench.declare(queue="busy")
    def sync():
        if errors:
            raise errors.pop()

    bench.schedule(sync, "@yearly", overlap="cancel")
    failed = bench.trigger(sync)
    bench.settle(sync)
    bench.settle(sync, queue="busy")
    assert bench.revive(failed)
    bench.clock.advance(MINUTE)
    following = bench.trigger(sync)
    for queue in ["default", "busy"] * 3:
        bench.settle(sync, queue=queue, after=MINUTE)
    assert [bench.result(run) for run in (failed, following)] == [Finished(None)] * 2


async def test_no_run_waits_for_a_schedule_without_a_valid_plan(monkeypatch):
    incident = Incident()
    await incident.fail_and_retry()
    monkeypatch.setattr(_plan, "times_after", lambda *_: iter(()))
    assert (await incident.pass_by(10)).count("-") == 3
