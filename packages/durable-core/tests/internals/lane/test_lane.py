"""What a pass does to the application's event loop, and what it leaves behind."""

import asyncio
import contextvars
import gc
import json
import sys
from contextlib import suppress

import pytest
from wrapping import wrap_eagerly, wrap_in_blocks

from durable_conformance.memory import MemoryDurable
from durable_core import Blocked, Completed, Worker, WorkflowCache, start
from durable_core._engine.lane.host import LoopHost
from durable_core._introspection import owners
from durable_core.errors import Misconfigured
from probe import Effect, Held, probing

WRAPPED = {"call_soon", "call_at", "call_later", "create_task", "time", "_durable_host"}
SHORT, NEVER = 0.001, 3600
SHORT, NEVER = 0.001, 3600
ENDLESS = 10_000  # rounds of the event loop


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


async def test_the_task_factory_makes_the_body_and_its_branches(probe):
    """RUN-LOOP: also a factory that takes no context."""
    made = []

    def factory(loop, coroutine):
        made.append(task := asyncio.Task(coroutine, loop=loop))
        return task

    async def current():
        return asyncio.current_task()

    async def body(run):
        return [await current() in made, await asyncio.create_task(current()) in made]

    asyncio.get_running_loop().set_task_factory(factory)
    assert await probe.advance(body) == Completed([True, True])
    asyncio.get_running_loop().set_task_factory(None)


@pytest.mark.skipif(sys.version_info < (3, 12), reason="tasks start eagerly from 3.12 on")
@pytest.mark.parametrize(
    ("factory", "is_eager"), [(None, False), (wrap_in_blocks, False), (wrap_eagerly, True)]
)
async def test_a_wait_starts_as_eagerly_as_the_tasks_of_the_factory(probe, factory, is_eager):
    """RUN-LOOP"""

    async def body(run):
        approval = asyncio.create_task(run.awaiting("approved", bool))
        is_done_at_once = approval.done()
        await approval
        return is_done_at_once

    await probe.supply_now("approved", True)
    asyncio.get_running_loop().set_task_factory(factory)
    assert await probe.advance(body) == Completed(is_eager)
    asyncio.get_running_loop().set_task_factory(None)


@pytest.mark.skipif(sys.version_info < (3, 12), reason="tasks start eagerly from 3.12 on")
async def test_a_timer_that_an_eager_body_sets_first_is_repeated(probe):
    """RUN-LOOP, RUN-ORDER-TIMER"""

    async def body(run, seconds, quote):
        try:
            async with asyncio.timeout(seconds):
                price = await run.step("quote", quote, returns=str)
        except TimeoutError:
            price = "late"
        await run.awaiting("go", bool)
        return price

    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    await probe.advance(lambda run: body(run, 0.001, Held("quote")))
    await probe.supply_now("go", True)
    assert await probe.advance(lambda run: body(run, 3600, Effect("quote"))) == Completed("late")
    asyncio.get_running_loop().set_task_factory(None)


async def test_a_timer_that_a_body_leaves_behind_still_fires(probe):
    """RUN-LOOP: a library may rely on it."""
    loop, fired = asyncio.get_running_loop(), asyncio.Event()

    async def body(run):
        loop.call_later(0.02, fired.set)

    await probe.advance(body)
    await fired.wait()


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
    monkeypatch.setattr("durable_core._engine.lane.lane._SLICE", 0)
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


@pytest.mark.parametrize("way", ["task", "gather", "shield", "task group"])
async def test_a_suspension_in_what_the_body_has_not_awaited_yet_is_no_error(probe, way):
    """RUN-SUSPEND-SETTLE: the probe fails if the event loop has something to complain of."""

    def gathered(run):
        return asyncio.gather(run.awaiting("buyer", bool), run.awaiting("seller", bool))

    async def in_task(run):
        await gathered(run)

    async def in_group(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.awaiting("buyer", bool))

    ways = {
        "task": lambda run: asyncio.create_task(in_task(run)),
        "gather": gathered,
        "shield": lambda run: asyncio.shield(gathered(run)),
        "task group": lambda run: asyncio.create_task(in_group(run)),
    }

    async def body(run):
        signing = ways[way](run)
        await run.awaiting("paid", bool)
        await signing

    assert isinstance(await probe.advance(body), Blocked)
    await asyncio.sleep(0)
    gc.collect()


async def test_a_branch_that_spins_does_not_keep_a_step_from_returning(probe):
    """RUN-LOOP: although the pass is never quiet."""

    async def body(run):
        quote = asyncio.create_task(run.step("quote", Effect(1), returns=int))
        for _ in range(ENDLESS):
            if quote.done():
                return "returned"
            await asyncio.sleep(0)
        return "starved"

    assert await probe.advance(body) == Completed("returned")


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


@pytest.mark.skipif(sys.version_info < (3, 12), reason="tasks start eagerly from 3.12 on")
async def test_an_eager_branch_that_waits_outside_the_run_is_waited_for(probe):
    """RUN-SUSPEND-OUTSIDE: the lane has seen no callback of that task."""
    loop, mail = asyncio.get_running_loop(), Effect(1)
    prepared = loop.create_future()

    async def notify(run):
        await prepared
        await run.step("mail", mail, returns=int)

    async def body(run):
        probe.leave(notify(run))
        await run.awaiting("paid", bool)

    loop.set_task_factory(asyncio.eager_task_factory)
    running = asyncio.create_task(probe.advance(body))
    for _ in range(100):  # the pass does all that it can without that branch
        await asyncio.sleep(0)
    prepared.set_result(None)
    await running
    assert mail.runs == 1


async def test_a_callback_that_spins_does_not_keep_the_pass_from_suspending(probe):
    """RUN-LOOP: otherwise the pass would keep a core busy for a lease duration."""
    rounds = 0

    def spin():
        nonlocal rounds
        rounds += 1
        if rounds < ENDLESS:
            asyncio.get_running_loop().call_soon(spin)

    async def body(run):
        spin()
        await run.awaiting("paid", bool)

    await probe.advance(body)
    until_suspended, rounds = rounds, ENDLESS
    assert until_suspended < ENDLESS
