"""The healthy workflows that were in a process when another one killed it."""

import asyncio
from collections import defaultdict
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_conformance.clock import ManualClock
from durable_core.contract import Pass
from durable_core.engines.suspects import Suspects
from durable_flow.runtime import result, start
from durable_flow.runtime.events import PutBack
from durable_flow.runtime.worker import Worker

ZERO = timedelta(0)
MINUTE = timedelta(minutes=1)


class Crowd(Workbench):
    """Workflows whose lease has expired repeatedly, and that run until the test ends them."""

    def __init__(self):
        super().__init__()
        self.running = set()
        self.requeues = []
        self._waiting = set()
        self._has_answer = set()
        self._ends = defaultdict(asyncio.Event)

    async def prepare(self, *crashes):
        """Leaves a workflow for each number, which is how many of its crashes are counted."""
        counts = {f"job/{number:02}": count for number, count in enumerate(crashes)}
        self._waiting = set(counts)
        for workflow in counts:
            await start(self.store, workflow)
        for _ in range(2):
            for turn in await self.store.begin(ZERO, MINUTE, limit=100):
                if turn.delivery.lapses and (count := counts[turn.holder.workflow]):
                    marker = {"lapses": 1, "crashes": count - 1}
                    key = f"began:{turn.holder.token}"
                    await self.store.checkpointer.record(turn.holder, key, marker)
            self.clock.advance(MINUTE)

    async def _job(self, run):
        self._waiting.remove(run.workflow)
        self.running.add(run.workflow)
        await self._ends[run.workflow].wait()

    def _observe(self, event):
        if isinstance(event, PutBack):
            self.requeues.append(event)
            self._has_answer.add(event.workflow)

    @asynccontextmanager
    async def working(self, *, uptime=timedelta(hours=1), **options):
        worker = Worker(self.store, observer=self._observe, grace=ZERO, **options)
        task = asyncio.create_task(worker.run({"job": self._job}))
        await asyncio.sleep(0)
        self.clock.advance(uptime)
        try:
            await self._until_all_are_decided()
            yield
        finally:
            worker.drain()
            await task

    async def _until_all_are_decided(self):
        async with asyncio.timeout(30):
            while self._waiting - self._has_answer:  # noqa: ASYNC110
                await asyncio.sleep(0.001)

    async def offer_again(self):
        """Lets each waiting workflow become due, and the worker begin or requeue it."""
        self._has_answer.clear()
        for workflow in sorted(self._waiting):
            await self.store.scheduler.make_due(workflow)
        await self._until_all_are_decided()

    async def end_running(self):
        for workflow in self.running:
            self._ends[workflow].set()
            assert await result(self.store, workflow, wait=MINUTE)
        self.running.clear()


async def test_work_neighbours_run_in_four_groups():
    """RUN-WORK-NEIGHBOURS: another crash repeats a quarter of them, and none runs alone."""
    crowd = Crowd()
    await crowd.prepare(*[0] * 20)
    groups = []
    async with crowd.working():
        for _ in range(4):
            groups.append(len(crowd.running))
            await crowd.end_running()
            await crowd.offer_again()
    assert groups == [5, 5, 5, 5]


async def test_work_neighbours_of_one_that_has_crashed_again_run_all_together():
    """RUN-WORK-NEIGHBOURS: and the one with more crashes waits for them."""
    crowd = Crowd()
    await crowd.prepare(*[1] * 8, 2)
    async with crowd.working():
        await crowd.offer_again()
        assert crowd.running == {f"job/{number:02}" for number in range(8)}
        await crowd.end_running()
        await crowd.offer_again()
        assert crowd.running == {"job/08"}


async def test_work_neighbours_run_alone_if_another_crash_would_fail_them():
    """RUN-WORK-NEIGHBOURS: no workflow fails for the crash of another suspect."""
    crowd = Crowd()
    await crowd.prepare(*[1] * 8)
    async with crowd.working(crashes=2):
        await crowd.offer_again()
        assert len(crowd.running) == 1


def minutes_until_it_begins(running: int, waiting: int, backoffs=None) -> int | None:
    """Returns for how many leases a suspect that keeps running holds back another, by crashes."""
    clock = ManualClock()
    suspects = Suspects(MINUTE, clock.monotonic, crashes=4)
    suspects.note("long", running)
    assert suspects.try_to_begin(Pass("long", 1, clock.now()))
    for minute in range(100):
        suspects.note("waiting", waiting)
        if suspects.try_to_begin(Pass("waiting", 1, clock.now())):
            return minute
        if backoffs is not None:
            backoffs.append(suspects.backoff("waiting").total_seconds())
        clock.advance(MINUTE)
    return None


@pytest.mark.parametrize(("running", "waiting"), [(0, 0), (1, 1), (2, 2), (2, 0), (0, 2)])
def test_work_survived_suspect_holds_nobody_back(running, waiting):
    """RUN-WORK-SURVIVED"""
    assert minutes_until_it_begins(running, waiting) == 3


@pytest.mark.parametrize(("running", "waiting"), [(3, 3), (3, 0), (3, 2), (1, 3), (2, 3)])
def test_work_survived_is_no_reason_to_share_a_last_chance(running, waiting):
    """RUN-WORK-SURVIVED: either may run out of memory after ten minutes."""
    assert minutes_until_it_begins(running, waiting) is None


def test_work_survived_last_chance_waits_only_so_long_for_one_that_has_never_crashed():
    """RUN-WORK-SURVIVED: and it is requeued less often, the longer it waits."""
    backoffs = []
    assert minutes_until_it_begins(0, 3, backoffs) == 22
    assert backoffs[:6] == [1, 6, 12, 18, 20, 20]


def test_work_survived_job_that_runs_out_of_memory_late_fails_alone():
    """RUN-WORK-SURVIVED: it ends its process after ten minutes, and the others take an hour."""
    crashes, failed = {f"video/{number}": 0 for number in range(8)}, []
    while crashes:
        clock = ManualClock()
        suspects = Suspects(MINUTE, clock.monotonic, crashes=4)
        running = {}
        while crashes and running.get("video/5", (None, 0))[1] < 10:
            for workflow in sorted(crashes.keys() - running.keys()):
                suspects.note(workflow, crashes[workflow])
                if suspects.try_to_begin(holder := Pass(workflow, 1, clock.now())):
                    running[workflow] = holder, 0
            clock.advance(MINUTE)
            running = {name: (holder, age + 1) for name, (holder, age) in running.items()}
            for workflow in [name for name, (_, age) in running.items() if age == 60]:
                suspects.release(running.pop(workflow)[0])
                del crashes[workflow]
        for workflow in running:
            crashes[workflow] += 1
            if crashes[workflow] == 4:
                failed.append(workflow)
                del crashes[workflow]
    assert failed == ["video/5"]
