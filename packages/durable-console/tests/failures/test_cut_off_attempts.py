"""An attempt that was cut off is one row in `durable show`, on the page and in `calls`."""

import asyncio
import re
import threading
import time
from datetime import timedelta

import pytest
from desk import text_of
from killing import World

from asking import ask, console
from durable_console._cli import workflow_text
from durable_console._service.run_history.run_times import times_of
from durable_console._service.run_view import RunView
from durable_core import GiveUp, Retry
from durable_flow import workflow
from durable_flow._timeline.timeline import build_timeline
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker, cancel, raise_if_cancelled, revive, status
from durable_flow.runtime.worker._processes.messages import Overdue
from durable_flow.runtime.worker._processes.time_limit import _error_of
from durable_split import SplitDurable

ONCE = Retry(attempts=1, count_lost=True)
PLAIN = Retry(attempts=1)
HOUR = timedelta(hours=1)


class Desk(World):
    def __init__(self, monkeypatch):
        super().__init__(monkeypatch)
        self.running = threading.Event()

    async def hang_once(self) -> None:
        if not self.running.is_set():
            self.running.set()
            await asyncio.Event().wait()

    def block_once(self) -> None:
        is_first = not self.running.is_set()
        self.running.set()
        while is_first:
            raise_if_cancelled()
            time.sleep(0.005)

    async def start(self, kind, function, retry):
        async def w(run: Run) -> None:
            await run.step("export", function, retry=retry, cancellable=True)

        job = BlockingClient("memory://").job(name="w", retry=retry)
        self.flow = job(function).workflow if kind == "job" else workflow(w)
        await self.flow.start(self.store, 1)

    async def interrupt(self, how):
        async with Worker(self.store, grace=timedelta(0)).running([self.flow]):
            assert await asyncio.to_thread(self.running.wait, 30)
            assert not any(call.failed_attempts for call in await self.flow.calls(self.store, 1))
            self.clock.advance(timedelta(seconds=6))
            if how == "cancellation":
                await cancel(self.store, "w/1")
                assert await self.flow.result(self.store, 1, wait=timedelta(seconds=30))
        self.clock.advance(HOUR)

    async def look(self):
        store = self.store
        one, now = await status(store, "w/1"), await store.scheduler.now()
        failure, history = await store.failure("w/1"), await store.checkpointer.history("w/1")
        timeline = build_timeline(one, history, failure, now, store.scheduler.lease)
        text = workflow_text.workflow(RunView(one, {}, failure=failure, now=now, timeline=timeline))
        self.rows = text.partition("WORKER")[2].strip().split("\n\n")[0].splitlines()
        self.times = times_of(one, timeline, now)
        self.page = (await ask(console(store), "/workflow?id=w/1")).text
        (call,) = await self.flow.calls(store, 1)
        return call


@pytest.fixture
def desk(monkeypatch):
    return Desk(monkeypatch)


@pytest.mark.parametrize("how", ["shutdown", pytest.param("cancellation", marks=pytest.mark.slow)])
@pytest.mark.parametrize("function", ["hang_once", "block_once"])
@pytest.mark.parametrize("kind", ["job", "workflow"])
async def test_an_interrupted_attempt_has_its_cause_and_its_times(desk, kind, function, how):
    await desk.start(kind, getattr(desk, function), PLAIN)
    await desk.interrupt(how)
    call = await desk.look()
    assert call.status == ("open" if how == "shutdown" else "abandoned")
    (row,), (attempt,) = desk.rows, call.failed_attempts
    assert re.search(f"interrupted by .* {how}", row)
    assert desk.page.count(">interrupted<") == 1
    assert attempt.kind == "interrupted"
    assert attempt.ended - attempt.started == timedelta(seconds=6)

    await desk.settle([desk.flow])
    call = await desk.look()
    assert call.status == ("succeeded" if how == "shutdown" else "abandoned")
    assert call.failed_attempts == (attempt,)
    assert desk.times.waited < HOUR
    if kind == "workflow":
        assert "Time in steps 6.00 s" in text_of(desk.page.replace("<", " <"))


@pytest.mark.parametrize(
    ("kind", "how", "then"),
    [
        ("job", "kill", "nothing"),
        ("job", "kill", "failure, cancel"),
        ("job", "shutdown", "failure"),
        ("job", "shutdown", "cancel"),
        ("workflow", "kill", "failure"),
        ("workflow", "kill", "cancel"),
        ("workflow", "shutdown", "nothing"),
        ("workflow", "shutdown", "failure, cancel"),
    ],
)
async def test_a_counted_attempt_is_one_row_without_a_duration(desk, kind, how, then):
    began = await desk.store.scheduler.now()
    await desk.start(kind, desk.work if how == "kill" else desk.hang_once, ONCE)
    await (desk.run_worker([desk.flow]) if how == "kill" else desk.interrupt(how))
    if "failure" in then:
        await desk.settle([desk.flow])
    if "cancel" in then:
        await cancel(desk.store, "w/1")
        await desk.settle([desk.flow])
    call = await desk.look()
    (row,), (attempt,) = desk.rows, call.failed_attempts
    assert not re.search(r"\d (ms|s|min|h)\b", row)
    assert ("last seen" in row) is ("last seen" in desk.page) is (how == "kill")
    assert desk.page.count("lost</span>") == 1
    assert (attempt.kind, attempt.started, attempt.ended, call.ended) == ("lost", began, None, None)
    assert call.status == {"nothing": "open", "cancel": "abandoned"}.get(then, "failed")
    assert desk.times.waited == timedelta(0)
    assert desk.times.took is None or kind == "workflow"  # whose time runs from the enqueue


@pytest.mark.parametrize("retry", [PLAIN, ONCE], ids=["plain", "counted"])
async def test_a_lost_attempt_stays_beside_the_one_that_succeeds(desk, retry):
    await desk.start("job", desk.work, retry)
    await desk.run_worker([desk.flow])
    desk.kills = False
    await desk.settle([desk.flow])
    await revive(desk.store, "w/1", force=True)
    await desk.settle([desk.flow])
    call = await desk.look()
    assert (call.status, [one.kind for one in call.failed_attempts]) == ("succeeded", ["lost"])
    assert len(desk.rows) == 2
    assert desk.times.took is None


async def test_a_counted_job_that_gives_up_has_lost_nothing(desk):
    async def refuse() -> None:
        raise GiveUp("no")

    await desk.start("job", refuse, ONCE)
    await desk.settle([desk.flow])
    call = await desk.look()
    assert (call.status, call.failed_attempts, len(desk.rows)) == ("failed", (), 1)


async def test_a_kill_and_its_report_are_one_attempt_with_the_last_heartbeat(desk):
    async def report() -> None:
        raise _error_of(Overdue("w/1", "run", 1, 0, 0.0))

    await desk.start("job", report, PLAIN)
    (turn,) = await desk.store.begin(timedelta(0), HOUR)
    desk.clock.advance(timedelta(seconds=7))
    await desk.store.renew(turn)
    heartbeat = await desk.store.scheduler.now()
    desk.clock.advance(HOUR)
    await desk.settle([desk.flow])
    (attempt,) = (await desk.look()).failed_attempts
    assert (attempt.started, attempt.ended, attempt.last_seen) == (None, None, heartbeat)
    assert ["TimeoutError" in row for row in desk.rows] == [True]
    assert desk.times == (None, None)


async def test_without_a_catalog_a_running_attempt_is_not_taken_for_a_lost_one(desk):
    desk.store = SplitDurable(desk.store.checkpointer, desk.store.scheduler)
    await desk.start("job", desk.hang_once, ONCE)
    await desk.interrupt("shutdown")
    (call,) = await desk.flow.calls(desk.store, 1)
    assert [one.kind for one in call.failed_attempts] == ["lost"]
