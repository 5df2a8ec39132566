"""What a pass does to the application's event loop, and what it leaves behind."""

import asyncio
import contextvars
import json
from contextlib import suppress

import pytest
from wrapping import wrap_in_blocks

from durable_conformance.memory import MemoryDurable
from durable_core import Completed
from durable_core.errors import Misconfigured
from durable_flow.runtime import Worker, WorkflowCache, start
from durable_flow.runtime._engine.lane.host import LoopHost
from durable_flow.runtime._introspection import owners
from probe import Held, probing

WRAPPED = {"call_soon", "call_at", "call_later", "create_task", "time", "_durable_host"}
SHORT, NEVER = 0.001, 3600
SHORT, NEVER = 0.001, 3600


def wrapped():
    return WRAPPED & set(vars(asyncio.get_running_loop()))


@pytest.mark.parametrize("ending", ["returns", "raises", "suspends", "is cancelled"])
async def test_the_loop_has_its_own_methods_again_after_a_pass(probe, ending):
    """RUN-LOOP"""
    held = Held("value")

    async def body(run):
        await run.step("held", held, returns=str)
        if ending == "raises":
            raise LookupError
        if ending == "suspends":
            await run.awaiting("go", bool)

    running = asyncio.create_task(probe.advance(body))
    await held.began.wait()
    assert wrapped() == WRAPPED
    running.cancel() if ending == "is cancelled" else held.go.set()
    await asyncio.gather(running, return_exceptions=True)
    assert not wrapped()


async def test_the_loop_is_restored_when_the_last_cached_workflow_has_left():
    """RUN-LOOP"""

    async def body(run):
        await run.awaiting("go", bool)

    store = MemoryDurable()
    await start(store, "w/1")
    await start(store, "w/2")
    async with Worker(store, cache=WorkflowCache(min_records=0)).running(body):
        while (await store.counts())["waiting"] < 2:  # noqa: ASYNC110 - a memory store has nothing to wait on
            await asyncio.sleep(0.001)
        assert wrapped() == WRAPPED
    assert not wrapped()


async def test_the_wrappers_of_other_tools_keep_working(probe, monkeypatch):
    """RUN-LOOP: one on the loop from before, one that comes later, and one on the loop's class."""
    loop, seen = asyncio.get_running_loop(), set()

    def noting(name, method):
        def wrapper(*arguments, **options):
            seen.add(name)
            return method(*arguments, **options)

        return wrapper

    async def effect() -> None:
        monkeypatch.setattr(type(loop), "call_at", noting("class", type(loop).call_at))
        loop.create_task = noting("later", loop.create_task)
        await asyncio.create_task(asyncio.sleep(0.001))

    earlier = loop.call_later = noting("earlier", loop.call_later)
    await probe.advance(lambda run: run.step("patch", effect))
    assert seen == {"earlier", "later", "class"}
    assert loop.call_later is earlier
    assert wrapped() == {"call_later", "create_task"}
    assert await asyncio.create_task(asyncio.sleep(0, "works")) == "works"
    del loop.call_later, loop.create_task


async def test_only_branches_see_the_clock_that_a_replay_has_put_ahead(probe):
    """RUN-LOOP"""
    loop, hour = asyncio.get_running_loop(), 3600

    async def clock() -> float:
        return loop.time()

    async def body(run, seconds):
        slow = asyncio.ensure_future(run.step("slow", Held("value"), returns=str))
        await asyncio.wait([slow], timeout=seconds)
        slow.cancel()
        await run.awaiting("go", bool)
        own = loop.create_future()
        loop.call_later(0.001, own.set_result, None, context=contextvars.Context())
        await own
        return round((loop.time() - await run.step("clock", clock)) / hour)

    await probe.advance(lambda run: body(run, 0.001))
    await probe.supply_now("go", True)
    assert await probe.advance(lambda run: body(run, hour)) == Completed(1)


async def test_a_body_may_run_the_loop_inside_itself(probe):
    """RUN-LOOP: as `nest_asyncio` does."""
    loop = asyncio.get_running_loop()

    async def body(run):
        outer, inner = asyncio.current_task(), asyncio.create_task(asyncio.sleep(0.001, "nested"))
        asyncio._leave_task(loop, outer)
        while not inner.done():
            loop._run_once()
        asyncio._enter_task(loop, outer)
        return inner.result()

    assert await probe.advance(body) == Completed("nested")


def test_a_loop_that_accepts_no_attributes_is_refused():
    with pytest.raises(Misconfigured, match="accepts no attributes"):
        LoopHost.enter(object())


@pytest.mark.parametrize("turns", range(12))
async def test_a_pass_that_fails_releases_the_calls_that_wait_for_their_turn(
    probe, monkeypatch, turns
):
    """RUN-CLOSED: the lane runs one round for each turn of the loop here, as on a busy machine."""
    monkeypatch.setattr("durable_flow.runtime._engine.lane.lane._SLICE", 0)
    held = Held("value")

    async def body(run):
        async def spin():
            while not running.done():  # noqa: ASYNC110 - it keeps the pass from being quiet
                await asyncio.sleep(0)

        step = asyncio.ensure_future(run.step("held", held, returns=str))
        await run.step("began", held.began.wait, returns=bool)
        step.cancel()
        probe.leave(spin())
        for _ in range(turns):
            await asyncio.sleep(0)
        raise LookupError

    running = asyncio.create_task(probe.advance(body))
    with pytest.raises(LookupError):
        await running


async def test_a_race_of_sleeps_named_after_a_wrapper_keeps_its_winner(probe, monkeypatch):
    """RUN-LOOP-WRAPPED: no call is open, so nothing looks for a timer that has another name."""

    async def race(first, second):
        sleeps = [asyncio.sleep(first, "first"), asyncio.sleep(second, "second")]
        tasks = list(map(asyncio.create_task, sleeps))
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        pending.pop().cancel()
        return done.pop().result()

    async with probing() as earlier:
        await earlier.advance(lambda _: race(SHORT, NEVER))
        history = json.dumps(await earlier.inner.load("w"))
    assert "sleep in a task" in history
    for key, value in json.loads(history.replace("sleep in a task", "sleep in monitored")).items():
        await probe.supply_now(key, value)

    monkeypatch.setattr(owners, "_wrappers", {})
    asyncio.get_running_loop().set_task_factory(wrap_in_blocks)
    assert await probe.advance(lambda _: race(NEVER, SHORT)) == Completed("first")


async def test_a_replay_puts_a_coarse_clock_past_the_deadline_of_a_timer(probe, monkeypatch):
    """RUN-LOOP: a clock that counts milliseconds stands still while the timer fires."""
    loop, now, deadline = asyncio.get_running_loop(), 0.2, 0.9
    assert now + (deadline - now) < deadline

    async def body(run, when):
        with suppress(TimeoutError):
            async with asyncio.timeout_at(when):
                await run.step("quote", Held(1), returns=int)
        return loop.time() >= when

    await probe.advance(lambda run: body(run, loop.time()))
    with monkeypatch.context() as patch:
        patch.setattr(type(loop), "time", lambda _: now)
        assert await probe.advance(lambda run: body(run, deadline)) == Completed(True)
