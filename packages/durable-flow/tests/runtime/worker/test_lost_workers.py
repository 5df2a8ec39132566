"""Each lost worker is logged and recorded once, and that changes no count."""

import asyncio
import logging
from datetime import timedelta

import sentry_sdk
from tracking import sentry

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry
from durable_flow.runtime import Run, Worker, history, start

HOUR = timedelta(hours=1)


async def lose_worker(store, clock):
    assert await store.begin(timedelta(0), HOUR)
    clock.advance(2 * HOUR)


async def markers(store):
    records = await store.checkpointer.load("nap/1")
    return [value for key, value in records.items() if key.startswith("began:")]


async def nap(run: Run) -> None:
    for name in "abc":
        await run.sleep(name, HOUR)


async def test_each_loss_is_noted_and_a_pass_without_one_writes_nothing(caplog):
    """RUN-WORK-LOST"""
    store = MemoryDurable(clock=(clock := ManualClock()))
    await start(store, "nap/1")
    for losses, is_lost in [(0, False), (1, True), (2, True), (2, False)]:
        if is_lost:
            await lose_worker(store, clock)
        await Worker(store).settle({"nap": nap})
        clock.advance(HOUR)
        assert await markers(store) == [{"lost": 1}] * losses
        assert caplog.text.count("nap/1: an attempt was lost") == losses


async def test_a_shutdown_after_a_loss_is_no_further_loss(caplog):
    """RUN-WORK-LOST: the requeued workflow keeps its count of lapses."""
    store = MemoryDurable(clock=(clock := ManualClock()))
    running = asyncio.Event()

    async def wait() -> None:
        running.set()
        await asyncio.Event().wait()

    async def waits(run: Run) -> None:
        await run.step("wait", wait)

    await start(store, "nap/1")
    await lose_worker(store, clock)
    async with Worker(store, grace=timedelta(0)).running({"nap": waits}):
        await running.wait()
    await Worker(store).settle({"nap": nap})
    assert caplog.text.count("an attempt was lost") == 1
    clock.advance(HOUR)
    await lose_worker(store, clock)
    await Worker(store).settle({"nap": nap})
    assert caplog.text.count("an attempt was lost") == 2


async def test_the_note_of_a_loss_keeps_the_count_of_crashes():
    """RUN-WORK-LOST: so a workflow fails neither sooner nor later after it is revived."""
    store = MemoryDurable(clock=(clock := ManualClock()))
    await start(store, "nap/1")
    for _ in range(2):
        await lose_worker(store, clock)
    (turn,) = await store.begin(timedelta(0), HOUR)
    count = history.CrashCount(2, 1)
    await store.checkpointer.record(turn.holder, "began:3", count.as_record())
    clock.advance(2 * HOUR)
    await Worker(store, crashes=2).settle({"nap": nap})
    assert "kills its process" in (await store.result("nap/1")).reason
    assert (await markers(store))[-1]["lost"] == 3
    assert history.crash_count(await store.checkpointer.load("nap/1")) == count


async def test_a_loss_shows_the_tracker_no_record():
    store = MemoryDurable(clock=(clock := ManualClock()))
    await start(store, "nap/1", "".join(["hunter", "2"]))
    await lose_worker(store, clock)
    with sentry(event_level=logging.WARNING) as events:
        sentry_sdk.get_client().options["attach_stacktrace"] = True
        await Worker(store).settle({"nap": nap})
    assert [event["tags"]["durable_workflow"] for event in events] == ["nap/1"]
    assert "threads" in events[0]
    assert "hunter2" not in repr(events)
    assert "_crash_loops" not in repr(events[0]["threads"])


async def test_only_an_interrupted_attempt_is_noted_and_it_does_not_count():
    """RUN-WORK-CUT-OFF"""
    store = MemoryDurable(clock=ManualClock())
    running = asyncio.Event()

    async def hang_once() -> None:
        if not running.is_set():
            running.set()
            await asyncio.Event().wait()

    async def flow(run: Run) -> None:
        await run.step("export", hang_once, retry=Retry(attempts=1))

    await start(store, "nap/1")
    async with Worker(store, grace=timedelta(0)).running({"nap": flow}):
        await running.wait()
    await Worker(store).settle({"nap": flow})
    assert await store.result("nap/1") == Finished(None)
    ((attempt,),) = await markers(store)
    assert attempt[:3] == ["export", 1, "shutdown"]
