"""What a step is promised when it begins: the grace period, a thread, and the whole budget."""

import asyncio
import signal
import threading
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Run, Worker, in_thread, result, start, status
from durable_flow.runtime.worker._shutdown import drain

MINUTE = timedelta(minutes=1)


class Steps:
    """Step functions that run until they are released, under a grace period whose clock moves by
    hand.
    """

    def __init__(self):
        self.store = MemoryDurable()
        self.worker = Worker(self.store, grace=timedelta(seconds=100))
        self.began, self.ended = [], []
        self.entered, self.release = asyncio.Event(), asyncio.Event()
        self.now = 0.0

    def monotonic(self):
        return self.now

    async def held(self, name):
        self.began.append(name)
        self.entered.set()
        await self.release.wait()
        self.ended.append(name)

    async def run(self, body, **options):
        await start(self.store, "job/1")
        running = asyncio.create_task(self.worker.run(body, **options))
        await self.entered.wait()
        return running

    async def drain(self, *, seconds):
        self.worker.drain()
        await turns()
        self.now += seconds


@pytest.fixture
def steps(monkeypatch, tune):
    made = Steps()
    monkeypatch.setattr(drain, "time", made)
    tune(step_clock=made)
    return made


async def turns():
    for _ in range(100):
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("before", "after", "within", "begins"),
    [
        (0, 19, None, True),
        (0, 21, None, False),
        (60, 0, None, False),
        (0, 0, 2 * MINUTE, False),
        (60, 0, MINUTE, True),
    ],
    ids=["early", "late", "after a slow step", "declared too long", "declared short"],
)
async def test_a_draining_worker_begins_only_steps_that_fit(steps, before, after, within, begins):
    """RUN-WORK-BOUNDARY: otherwise the next worker runs the step, as the same attempt."""

    async def job(run: Run):
        await run.step("first", steps.held, "first", returns=object)
        await run.step(
            "second", steps.held, "second", returns=object, within=within, at_most_once=True
        )

    running = await steps.run(job)
    steps.now += before
    await steps.drain(seconds=after)
    steps.release.set()
    await running
    found = await status(steps.store, "job/1")
    assert (found.state, found.attempt) == (("finished", None) if begins else ("due", 1))
    await Worker(steps.store).settle(job)
    assert await result(steps.store, "job/1") == Finished(None)
    assert steps.began == steps.ended == ["first", "second"]


async def test_after_a_signal_no_step_begins(steps):
    """RUN-WORK-BOUNDARY: not in a `finally` either."""

    async def job(run: Run):
        try:
            await run.step("first", steps.held, "first", returns=object)
            await run.step("second", steps.held, "second", returns=object)
        finally:
            await run.step("tidy", steps.held, "tidy", returns=object)

    running = await steps.run(job, signals=(signal.SIGTERM,))
    signal.raise_signal(signal.SIGTERM)
    await turns()
    steps.release.set()
    await running
    assert steps.began == steps.ended == ["first"]


async def test_running_steps_end_before_the_workflow_is_handed_back(steps, monkeypatch):
    """RUN-WORK-BOUNDARY: a branch at the boundary cuts off no other, nor a step inside a running
    step.
    """
    monkeypatch.setattr(drain, "_POLL", 0)
    second = asyncio.Event()

    async def job(run: Run):
        async def outer():
            await steps.held("slow")
            await run.step("inner", steps.held, "inner", returns=object)

        async def branch():
            await run.step("quick", second.wait, returns=object)
            await run.step("next", steps.held, "next", returns=object)

        await asyncio.gather(run.step("outer", outer, returns=object), branch())

    running = await steps.run(job)
    await steps.drain(seconds=50)
    second.set()
    await turns()
    steps.release.set()
    await running
    assert steps.began == steps.ended == ["slow", "inner"]
    assert "outer" in await steps.store.checkpointer.load("job/1")


@pytest.mark.parametrize("is_wrapped", [False, True])
async def test_a_function_without_a_thread_is_left_to_the_next_worker(is_wrapped):
    """RUN-WORK-THREADS: an `at_most_once` step that only queued has no unknown outcome."""
    store, began = MemoryDurable(), []
    inside, release = threading.Event(), threading.Event()

    def resize(number: int) -> int:
        began.append(number)
        inside.set()
        assert release.wait(30)
        return number

    async def wrapped(number: int) -> int:
        return await in_thread(resize)(number)

    async def album(run: Run):
        return await run.each(
            "resize",
            wrapped if is_wrapped else in_thread(resize),
            range(3),
            at_most_once=not is_wrapped,
        )

    await start(store, "album/1")
    worker = Worker(store, limit=1, grace=timedelta(0))
    running = asyncio.create_task(worker.run(album))
    await asyncio.to_thread(inside.wait, 30)
    worker.drain()
    await turns()
    release.set()
    await running
    assert began == [0]
    await Worker(store).settle(album)
    assert await result(store, "album/1") == Finished([0, 1, 2])


async def test_the_timeout_of_a_blocking_step_is_logged_while_it_blocks(caplog):
    """RUN-WORK-THREADS: and its late value is recorded."""
    store, release = MemoryDurable(), threading.Event()

    def download() -> str:
        assert release.wait(30)
        return "late"

    async def report(run: Run):
        return await run.step("download", in_thread(download), timeout=timedelta(seconds=0.2))

    await start(store, "report/1")
    settling = asyncio.create_task(Worker(store).settle(report))
    warning = "report/1: step 'download' has exceeded its timeout"
    while warning not in caplog.text and not settling.done():  # noqa: ASYNC110
        await asyncio.sleep(0.005)
    release.set()
    await settling
    assert await result(store, "report/1") == Finished("late")


async def test_each_step_gets_the_whole_budget(monkeypatch):
    """RUN-STEP-BUDGET: also one that begins when half of the claim is used; fast steps cost no
    call.
    """
    monkeypatch.setattr("durable_flow.runtime.worker._loop.loop._MOVED_CLOCK", 0)
    clock, began, extended = ManualClock(), [], []
    store = MemoryDurable(clock=clock)
    extend = store.checkpointer.extend
    monkeypatch.setattr(
        store.checkpointer, "extend", lambda *arguments: extended.append(1) or extend(*arguments)
    )

    async def work(minutes: int) -> None:
        began.append(minutes)
        for _ in range(minutes * 3):
            clock.advance(MINUTE / 3)
            await turns()

    async def video(run: Run):
        await run.step("download", work, 7)
        await run.each("probe", work, [0] * 20)
        await run.step("encode", work, 14)

    await start(store, "video/1")
    await Worker(store).settle(video)
    assert await result(store, "video/1") == Finished(None)
    assert (began, extended) == ([7, *[0] * 20, 14], [1])
