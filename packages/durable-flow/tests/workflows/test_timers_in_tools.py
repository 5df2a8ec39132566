"""Histories in which timers of the event loop have fired, in the tools and in the cache."""

import asyncio
import time
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_core import Finished
from durable_flow import workflow
from durable_flow.fork import fork
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, WorkflowCache, result, revive, signal, start, status
from durable_flow.runtime.execution.replay_check import replay

SHORT, NEVER = 0.001, 3600


async def same(value: object) -> object:
    return value


def ordering(seconds):
    """Returns a body in which a timeout fires, and then a loop polls beside a step."""

    async def body(run):
        try:
            async with asyncio.timeout(seconds):
                await run.step("quote", asyncio.sleep, NEVER, returns=object)
        except TimeoutError:
            await run.step("list price", same, 1, returns=int)
        enough, ticks = asyncio.Event(), 0
        export = asyncio.create_task(run.step("export", enough.wait, returns=bool))
        while not export.done():
            await asyncio.sleep(seconds)
            ticks += 1
            if ticks == 5:
                enough.set()
        await run.step("ticks", same, ticks, returns=int)
        await run.awaiting("approved", bool)
        await run.step("ship", same, 1, returns=int)
        return ticks

    return body


async def waiting_for_approval():
    store = MemoryDurable()
    await start(store, "a")
    await Worker(store).settle(ordering(SHORT))
    return store, (await store.checkpointer.load("a"))["ticks"]


async def until_it_waits(store, key):
    while True:
        listed = await status(store, "a")
        if listed.state == "waiting" and key in [wait.key for wait in listed.waiting]:
            return
        await asyncio.sleep(SHORT)


@pytest.mark.slow
async def test_a_crash_anywhere_keeps_what_the_timers_did():
    """RUN-ORDER-TIMER"""
    assert (await crash_everywhere(ordering(SHORT), {"approved": True})).value >= 5


async def test_replay_fires_them_without_the_wait():
    store, _ = await waiting_for_approval()
    replayed = await replay(store, "a", ordering(NEVER))
    assert (replayed.problems, replayed.unread, replayed.skipped) == ((), (), ())


async def test_replay_stops_at_a_new_step_inside_a_timeout():
    store = MemoryDurable()
    await start(store, "a")
    replayed = await replay(store, "a", ordering(NEVER))
    assert (replayed.problems, replayed.new) == ((), ("quote",))


@pytest.mark.parametrize("before", ["ticks", "approved"])
async def test_a_fork_keeps_the_timers_before_its_point(before):
    store, ticks = await waiting_for_approval()
    await signal(store, "a", "approved", True)
    await Worker(store).settle(ordering(NEVER))
    await fork(store, "a", "b", before=before)
    await signal(store, "b", "approved", True)
    await Worker(store).settle(ordering(NEVER))
    assert await result(store, "b") == await result(store, "a") == Finished(ticks)


@pytest.mark.parametrize("before", ["list price", "export"])
async def test_a_fork_before_a_loop_polls_until_its_own_step_has_ended(before):
    store, _ = await waiting_for_approval()
    await fork(store, "a", "b", before=before)
    await Worker(store).settle(ordering(SHORT))
    records = await store.checkpointer.load("b")
    assert "quote" not in records
    assert records["ticks"] >= 5


async def test_a_replay_repeats_the_timers_of_a_workflow_that_was_cached():
    """RUN-ORDER-TIMER, RUN-CACHE"""
    passes = []

    async def body(run):
        passes.append(run.workflow)
        await run.awaiting("go", bool)
        return await ordering(SHORT if len(passes) == 1 else NEVER)(run)

    store = MemoryDurable()
    await start(store, "a")
    async with Worker(store, cache=WorkflowCache(min_records=0)).running(body):
        await until_it_waits(store, "go")
        await signal(store, "a", "go", True)
        await until_it_waits(store, "approved")
    await signal(store, "a", "approved", True)
    assert len(passes) == 1
    await Worker(store).settle(body)
    assert await result(store, "a") == Finished((await store.checkpointer.load("a"))["ticks"])


async def test_a_def_workflow_records_no_timer():
    """RUN-BLOCKING: its thread and its task take turns through the lane."""

    def slow(number: int) -> int:
        time.sleep(SHORT)
        return number

    @workflow
    def pages(run) -> int:
        found = run.each("page", slow, [1, 2, 3])
        run.sleep("pause", timedelta(hours=1))
        return sum(found)

    store = MemoryDurable(clock=(clock := ManualClock()))
    await start(store, "pages/1")
    for _ in range(2):
        await Worker(store).settle(pages)
        clock.advance(timedelta(hours=1))
    assert await result(store, "pages/1") == Finished(6)
    assert not any("order" in key for key in await store.checkpointer.load("pages/1"))


async def test_an_added_step_that_waits_for_a_limit_keeps_the_winner():
    """RUN-ORDER-CHANGED"""
    limit, deployed = Limit("mail", per_minute=1), []

    async def expire(run):
        if deployed:
            await run.each("notify", same, [1, 2], returns=int, limit=limit)
        await run.sleep("expired", timedelta(hours=1))

    async def body(run):
        tasks = [asyncio.create_task(run.awaiting("paid", bool)), asyncio.create_task(expire(run))]
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        pending.pop().cancel()
        outcome = "shipped" if done.pop().result() else "released"
        await run.step(outcome, same, 1, returns=int)
        await run.awaiting("closed", bool)
        return outcome

    store = MemoryDurable(clock=(clock := ManualClock()))
    await start(store, "a")
    for hour in range(4):
        if hour == 2:
            deployed.append(True)
            await signal(store, "a", "paid", True)
            await signal(store, "a", "closed", True)
            await Worker(store).settle(body)
            assert await revive(store, "a", force=True)
        await Worker(store).settle(body)
        clock.advance(timedelta(hours=1))
    assert await result(store, "a") == Finished("released")
