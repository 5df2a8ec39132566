"""A stalled worker, and what a supervisor does with a worker."""

import asyncio
import threading
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from polling import until
from workbench import Workbench

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, OutcomeUnknown, Retry
from durable_core.errors import Misconfigured
from durable_flow.runtime import Worker, cancel, history, start, status
from durable_flow.runtime.events import Stalled, Unstalled
from durable_flow.runtime.worker.supervision import Control

ZERO = timedelta(0)
SHORT = timedelta(milliseconds=50)
ONCE = Retry(attempts=1)


class Bench(Workbench):
    def __init__(self):
        super().__init__()
        self.go = threading.Event()
        self.ran = []
        self.events = []

    def hang(self, name="hang") -> str:
        self.ran.append(name)
        self.go.wait(30)
        return name

    @asynccontextmanager
    async def running(self, function, *workflows, **options):
        self.function = function
        for workflow in workflows:
            await start(self.store, workflow)
        worker = Worker(self.store, observer=self.events.append, **{"retry": ONCE} | options)
        self.task = asyncio.create_task(worker.run({"job": function}))
        await asyncio.sleep(0)
        try:
            yield Control(worker)
        finally:
            self.go.set()
            worker.drain()
            await self.task

    async def abandon(self, control, overdue):
        await until(lambda: self.ran)
        await control.abandon([step for step in control.steps if step.key in overdue])
        assert not control.workflows

    async def outcome(self, workflow):
        await self.settle({"job": self.function}, after=timedelta(seconds=5), retry=ONCE)
        return await self.result(workflow)


@pytest.fixture
def bench(monkeypatch):
    monkeypatch.setattr("durable_flow.runtime.worker._shutdown.running._STOPPING", 0)
    return Bench()


def test_a_worker_that_is_not_running_has_no_control():
    with pytest.raises(Misconfigured, match="not running"):
        Control(Worker(MemoryDurable()))


async def test_work_stalled_while_all_slots_are_past_their_timeout(bench, caplog):
    """RUN-WORK-STALLED"""

    async def job(run):
        return await run.step("hang", bench.hang, timeout=SHORT)

    async with bench.running(job, "job/1", limit=2) as control:
        await until(lambda: "cannot be stopped" in caplog.text)
        control._loop._watch_steps()
        assert not control.is_stalled
        await start(bench.store, "job/2")
        await until(lambda: control.is_stalled)
        assert Stalled(("job/1", "job/2")) in bench.events
        assert "job/1 (step 'hang'), job/2 (step 'hang')" in caplog.text
        bench.go.set()
        await until(lambda: Unstalled() in bench.events)


async def test_work_stalled_worker_that_retires_requeues_what_waits_for_a_thread(bench):
    """RUN-WORK-STALLED"""

    async def job(run):
        if run.workflow == "job/1":
            return await run.each("hang", bench.hang, "ab", timeout=SHORT)
        return await run.step("late", bench.hang, "late")

    async with bench.running(job, "job/1", limit=2) as control:
        await until(lambda: control.is_stalled)
        await start(bench.store, "job/2")
        await until(lambda: "job/2" in control.workflows)
        control.retire()
        await until(lambda: control.workflows == ["job/1"])
    assert sorted(bench.ran) == ["a", "b"]


async def test_work_retire_waits_beyond_the_grace_period_and_begins_no_further_step(bench):
    """RUN-WORK-RETIRE"""

    async def job(run):
        await run.step("first", bench.hang, "first")
        return await run.step("second", bench.hang, "second")

    async with bench.running(job, "job/1", grace=ZERO) as control:
        await until(lambda: control.workflows)
        control.retire()
        await start(bench.store, "job/2")
        await until(lambda: bench.ran)
        bench.go.set()
        await bench.task
    assert bench.ran == ["first"]
    assert await bench.outcome("job/1") == Finished("second")
    assert bench.ran.count("first") == 2  # one for each workflow


async def test_a_replacement_runs_a_crashed_workflow_without_waiting_anew(bench):
    async def job(run):
        return await run.step("hang", bench.hang)

    store = bench.store
    await start(store, "job/1")
    [turn] = await store.begin(ZERO, timedelta(minutes=1))
    marker = history.CrashCount(2, 2).as_record()
    await store.checkpointer.record(turn.holder, history.began_key(turn.holder.token), marker)
    await store.checkpointer.release(turn.holder)
    await store.scheduler.wake_at(turn.delivery, await store.scheduler.now(), attempt=4, lapses=3)
    async with bench.running(job) as control:
        control.inherit_uptime(3600)
        await until(lambda: bench.ran)


async def test_a_worker_takes_no_more_than_it_is_allowed(bench):
    async def job(run):
        return await run.step("hang", bench.hang, run.workflow)

    async with bench.running(job, "job/1", "job/2", "job/3") as control:
        control.allow(2)
        await until(lambda: len(bench.ran) == 2)
        assert (len(control.workflows), control.allowance) == (2, 0)
        control.allow(1)
        await until(lambda: len(bench.ran) == 3)


@pytest.mark.parametrize("options", [{"retry": ONCE}, {}])
async def test_work_abandon_fails_the_overdue_attempt_and_requeues_the_others(
    bench, caplog, options
):
    """RUN-WORK-ABANDON"""

    async def job(run):
        if run.workflow == "job/late":
            return await run.step("late", bench.hang, "late", timeout=SHORT, **options)
        return await run.step("neighbour", bench.hang, "neighbour", retry=ONCE)

    async with bench.running(job, "job/late", "job/neighbour") as control:
        await until(lambda: len(bench.ran) == 2 and "cannot be stopped" in caplog.text)
        await bench.abandon(control, ["late"])
    failed = await bench.outcome("job/late")
    assert isinstance(failed, Failed)
    assert "TimeoutError" in failed.reason
    assert await bench.outcome("job/neighbour") == Finished("neighbour")
    assert sorted(bench.ran) == ["late", "neighbour", "neighbour"]


@pytest.mark.parametrize(
    ("options", "expected"), [({}, TimeoutError), ({"at_most_once": True}, OutcomeUnknown)]
)
async def test_work_abandon_raises_in_the_workflow(bench, caplog, options, expected):
    """RUN-WORK-ABANDON: the next worker continues in the `except` block."""

    async def job(run):
        try:
            return await run.step("late", bench.hang, timeout=SHORT, **options)
        except expected:
            return await run.step("fallback", bench.hang, "fallback")

    async with bench.running(job, "job/1") as control:
        await until(lambda: bench.ran and "cannot be stopped" in caplog.text)
        await bench.abandon(control, ["late"])
        assert bench.ran == ["hang"]
    assert await bench.outcome("job/1") == Finished("fallback")
    assert bench.ran == ["hang", "fallback"]


@pytest.mark.parametrize("by", ["step", "worker"])
async def test_work_abandon_retries_no_step_before_the_process_has_ended(bench, caplog, by):
    """RUN-WORK-ABANDON: its thread runs on while the exit handlers do."""
    soon = Retry(attempts=2, first=SHORT)

    async def job(run):
        return await run.step(
            "late", bench.hang, timeout=SHORT, retry=soon if by == "step" else None
        )

    async with bench.running(job, "job/1", retry=soon) as control:
        await until(lambda: bench.ran and "cannot be stopped" in caplog.text)
        await bench.abandon(control, ["late"])
    due = (await status(bench.store, "job/1")).due
    assert due >= await bench.store.scheduler.now() + timedelta(seconds=3)


async def test_work_abandon_ends_a_cancelled_workflow(bench, tune):
    """RUN-WORK-ABANDON"""
    tune(poll_interval=0.01)

    async def job(run):
        return await run.step("hang", bench.hang, cancellable=True)

    async with bench.running(job, "job/1") as control:
        await until(lambda: bench.ran)
        await cancel(bench.store, "job/1")
        await until(lambda: control.steps[0].cancelled_at < float("inf"))
        await bench.abandon(control, ["hang"])
    assert (await bench.outcome("job/1")).cancelled
    assert bench.ran == ["hang"]
