"""Branches that wait hear the world while a step of another branch runs."""

import asyncio
import contextvars
import enum
from contextlib import suppress
from datetime import timedelta

import pytest
from combining import in_turn
from timed_world import (
    CACHES,
    OTHERS,
    WAYS,
    W,
    World,
    answered,
    beside_step,
    child_ended,
    in_virtual_time,
    now,
    race,
    received,
    seconds,
    take,
    until,
)

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock, replay
from durable_core import Cancelled, Completed, Failed, Finished, GiveUp, StepFailed, keys
from durable_flow.runtime import Again, Worker, cancel, result, revive, send, signal, start
from probe import Held

HOUR = timedelta(hours=1)


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("way", WAYS))
@in_virtual_time
async def test_what_is_sent_ends_its_wait_beside_a_step(monkeypatch, way, cache):
    """RUN-SUSPEND-LISTEN"""
    wait, deliver = WAYS[way]
    world = World(monkeypatch, latency=0.01)
    async with world.working(beside_step(wait), others=OTHERS, cache=cache) as store:
        await until(2.1)
        await deliver(store, W)
        await until(3.1)
        assert await result(store, W) == Finished(7)
    assert await replay(store, W, beside_step(wait))


@in_virtual_time
async def test_a_loop_of_steps_sees_its_stop_signal(monkeypatch):
    """RUN-SUSPEND-LISTEN"""
    world = World(monkeypatch)

    async def body(run):
        stop = asyncio.create_task(answered(run))
        for number in range(60):
            if stop.done():
                break
            await run.step(f"mail {number}", take, 0.4)
        return number

    async with world.working(body) as store:
        await until(2.1)
        await signal(store, W, "go", 7)
        assert await world.result() == Finished(7)
    assert await replay(store, W, body)


@pytest.mark.parametrize("sent_at", [1, 1.99, 2.01])
@in_virtual_time
async def test_a_loop_that_tests_its_task_before_again_misses_no_signal(monkeypatch, sent_at):
    """RUN-SUSPEND-LISTEN"""
    world = World(monkeypatch)

    async def body(run):
        stop = asyncio.create_task(answered(run))
        await run.step("mail", take, 2)
        return Again(None) if stop.cancel() else stop.result()

    async with world.working(body) as store:
        await until(sent_at)
        await signal(store, W, "go", 7)
        await until(5)
        assert await result(store, W) == Finished(7)


@in_virtual_time
async def test_a_wait_from_an_earlier_turn_listens_too(monkeypatch):
    """RUN-SUSPEND-LISTEN: and what it has heard does not cost the pass its place in the cache."""
    world, passes = World(monkeypatch), []

    async def body(run):
        passes.append(run)
        go = asyncio.create_task(answered(run))
        await run.awaiting("begin", bool)
        await beside_step(lambda _: go)(run)
        return await run.awaiting("end", int)

    async with world.working(body, cache=CACHES[1]) as store:
        for key, value in (("begin", True), ("go", 7), ("end", 8)):
            await asyncio.sleep(2)
            await store.arrive(W, key, value)
        await until(7)
        assert await result(store, W) == Finished(8)
    assert len(passes) == 1


@in_virtual_time
async def test_a_wait_in_a_cleanup_listens_too(monkeypatch):
    """RUN-SUSPEND-LISTEN"""
    world = World(monkeypatch)

    async def body(run):
        with suppress(Cancelled):
            await run.sleep("nap", HOUR)
        return await beside_step(answered)(run)

    async with world.working(body) as store:
        await until(1)
        await cancel(store, W)
        await until(4)
        await signal(store, W, "go", 7)
        await until(5)
        assert await result(store, W) == Finished(7)


async def _timed_out(run, wait):
    with suppress(TimeoutError):
        async with asyncio.timeout(3.3):
            return await wait(run)


async def _waited(run, wait):
    task = asyncio.create_task(wait(run))
    await asyncio.wait([task], timeout=3.3)
    return None if task.cancel() else task.result()


async def _at_own_queue(run, wait):
    queue = asyncio.Queue()

    async def forward():
        queue.put_nowait(await wait(run))

    task = asyncio.create_task(forward())
    with suppress(TimeoutError):
        return await asyncio.wait_for(queue.get(), 3.3)
    task.cancel()


RACES = {
    "sleep": lambda run, wait: race(run.sleep("late", seconds(3.3)), wait(run)),
    "timeout of a wait": lambda run, wait: race(
        run.awaiting("late", int | None, timeout=seconds(3.3), default=None), wait(run)
    ),
    "asyncio.sleep": lambda run, wait: race(asyncio.sleep(3.3), wait(run)),
    "asyncio.timeout": _timed_out,
    "asyncio.wait": _waited,
    "own queue": _at_own_queue,
}


@in_turn(pytest.mark.parametrize("timer", RACES), pytest.mark.parametrize("way", WAYS))
@in_virtual_time
async def test_what_was_stored_before_a_timer_was_due_wins(monkeypatch, way, timer):
    """RUN-LISTEN-TIMER: although no poll has come in between."""
    wait, deliver = WAYS[way]
    world = World(monkeypatch, latency=0.005)
    body = beside_step(lambda run: RACES[timer](run, wait))
    async with world.working(body, others=OTHERS) as store:
        await until(3.15)
        await deliver(store, W)
        assert await world.result() == Finished(7)
        assert await replay(store, W, body)


@pytest.mark.parametrize("timer", RACES)
@in_virtual_time
async def test_a_timer_that_has_won_stays_the_winner(monkeypatch, timer):
    """RUN-LISTEN-TIMER: the signal comes just too late, and the workflow is replayed."""
    world = World(monkeypatch, latency=0.005)

    async def body(run):
        won = await beside_step(lambda run: RACES[timer](run, answered))(run)
        await run.sleep("rest", seconds(5))
        return won

    async with world.working(body, cache=None) as store:
        await until(3.4)
        await signal(store, W, "go", 7)
        assert await world.result() == Finished(None)


@pytest.mark.parametrize(("sent_at", "outcome"), [(3.25, 7), (None, None)])
@pytest.mark.parametrize("timer", ["asyncio.sleep", "asyncio.wait"])
@in_virtual_time
async def test_it_wins_against_a_timer_that_alone_holds_the_pass(
    monkeypatch, timer, sent_at, outcome
):
    """RUN-LISTEN-TIMER"""
    world = World(monkeypatch, latency=0.005)
    async with world.working(lambda run: RACES[timer](run, received)) as store:
        if sent_at is not None:
            await until(sent_at)
            await send(store, W, 7)
        await until(3.5)
        assert await result(store, W) == Finished(outcome)


@pytest.mark.parametrize("way", ["signal", "answer", "message"])
async def test_what_comes_during_a_replay_wins_against_a_deadline_that_passes_then(way):
    """RUN-LISTEN-TIMER: the sleep is over before its rival has begun."""
    wait, deliver = WAYS[way]
    clock = ManualClock()
    store = MemoryDurable(clock=clock, lease=4 * HOUR)
    passes = []

    async def body(run):
        passes.append(run)
        if len(passes) == 2:  # it has loaded its records
            await asyncio.create_task(deliver(store, W), context=contextvars.Context())
            clock.advance(HOUR)
        return await race(run.sleep("late", HOUR), wait(run))

    await start(store, W)
    for _ in range(2):
        await store.scheduler.make_due(W)
        await Worker(store, cache=None, budget=8 * HOUR).settle(body)
    assert await result(store, W) == Finished(7)


@pytest.mark.parametrize("tested_first", ["signal", "message"])
@pytest.mark.parametrize("sent_first", ["signal", "message"])
@in_virtual_time
async def test_the_earlier_of_two_events_wins_a_race(monkeypatch, sent_first, tested_first):
    """RUN-ORDER: both came during the step before the race."""
    world = World(monkeypatch, latency=0.01)

    async def body(run):
        await run.step("prepare", take, 4)
        calls = [run.awaiting("veto", int), received(run)]
        return await race(*(calls if tested_first == "signal" else reversed(calls)))

    async with world.working(body) as store:
        await until(1)
        events = [signal(store, W, "veto", 1), send(store, W, 2)]
        for event in events if sent_first == "signal" else reversed(events):
            await event
        assert await world.result() == Finished(1 if sent_first == "signal" else 2)


@pytest.mark.parametrize("fails_again", [False, True])
@pytest.mark.parametrize("timer", [None, "sleep", "asyncio.sleep"])
@in_virtual_time
async def test_the_end_of_a_revived_child_is_heard_beside_a_step(monkeypatch, timer, fails_again):
    """RUN-SUSPEND-LISTEN, RUN-LISTEN-TIMER"""
    world, child = World(monkeypatch), f"child/{W}"

    async def ship() -> int:
        if now() > 10:
            await until(13.2)
        if now() < 10 or fails_again:
            raise GiveUp("out of stock")
        return 7

    async def shipped(run):
        try:
            return await child_ended(run)
        except StepFailed:
            if now() < 10:
                raise
            return "failed again"

    async def parent(run):
        if timer is None:
            return await shipped(run)
        late = run.sleep("late", seconds(13.3)) if timer == "sleep" else asyncio.sleep(3.3)
        return await race(shipped(run), late)

    async def body(run):
        if run.workflow == child:
            return await run.step("ship", ship)
        return await beside_step(parent)(run)

    await start(world.store, W)
    async with Worker(world.store, grace=timedelta(0)).running(body):
        await until(10)
        assert isinstance(await result(world.store, W), Failed)
        await revive(world.store, W)
        await until(14)
        assert await result(world.store, W) == Finished("failed again" if fails_again else 7)
        assert await replay(world.store, W, body)


@in_turn(pytest.mark.parametrize("can_search", [True, False]), pytest.mark.parametrize("way", WAYS))
@in_virtual_time
async def test_many_waits_cost_few_calls(monkeypatch, tune, way, can_search):
    """RUN-LISTEN-COST: and each still gets its news, by a search or in its turn."""
    wait, deliver = WAYS[way]
    world, workflows = World(monkeypatch), [f"w/{number}" for number in range(30)]
    tune(polls_at_once=2)
    if not can_search:
        monkeypatch.delattr(type(world.store.checkpointer), "having")
    others = [f"other/{workflow}" for workflow in workflows]
    async with world.working(beside_step(wait), workflows, others, limit=100) as store:
        await until(1.2)
        world.reads.clear()
        await until(3.2)
        assert world.reads.total() <= 4 * (2 + 3)
        await deliver(store, "w/27")
        await asyncio.sleep(0.5 if can_search else 4)
        assert await result(store, "w/27") == Finished(7)


@pytest.mark.slow
@in_virtual_time
async def test_a_thousand_waits_hear_within_fifteen_seconds(monkeypatch):
    """RUN-LISTEN-COST: each has a key of its own, so the searches cover few of them."""
    world, workflows = World(monkeypatch), [f"w/{number}" for number in range(1000)]
    body = beside_step(lambda run: run.awaiting(f"go {run.workflow}", int))
    async with world.working(body, workflows, limit=1000) as store:
        await until(3.2)
        world.reads.clear()
        await until(5.2)
        assert world.reads.total() <= 4 * 110
        for workflow in workflows:
            await store.arrive(workflow, f"go {workflow}", 7)
        await asyncio.sleep(15)
        assert [await result(store, one) for one in workflows] == [Finished(7)] * 1000


@in_virtual_time
async def test_an_answer_found_at_the_deadline_of_its_wait_beats_a_later_message(monkeypatch):
    """RUN-LISTEN-TIMER"""
    world = World(monkeypatch)

    def rivals(run):
        return race(received(run), run.awaiting("amount", int, timeout=seconds(3.3), default=0))

    async with world.working(beside_step(rivals)) as store:
        await until(3.15)
        await store.arrive(W, "amount", 7)
        await send(store, W, 8)
        assert await world.result() == Finished(7)


@in_virtual_time
async def test_a_cancellation_waits_for_a_sleeping_branch_that_has_a_step_to_replay(monkeypatch):
    """RUN-SUSPEND-LISTEN: the history has no order that would say so."""
    world, booked = World(monkeypatch), []

    async def book(run, delay):
        await take(delay)
        await run.step("book", take, 0)
        booked.append(now())

    async def body(run):
        if now() < 1:
            await book(run, 0)
            await answered(run)
        booked.clear()
        with suppress(Cancelled):
            await asyncio.gather(book(run, 2), answered(run))
        return len(booked)

    async with world.working(body) as store:
        await until(2)
        await cancel(store, W)
        assert await world.result() == Finished(1)


async def test_a_key_that_is_no_text_is_refused_as_for_any_call(probe):
    with pytest.raises(TypeError, match="the name of a call of workflow 'w' must be a str"):
        await probe.advance(lambda run: run.awaiting(["go"], int))


async def test_an_input_may_come_beside_a_step(probe, tune):
    """RUN-EARLY"""
    tune(poll_interval=0.001)
    pack = Held(1)

    async def body(run):
        packing = asyncio.create_task(run.step("pack", pack, returns=int))
        number = await run.input(int)
        pack.go.set()
        return [number, await packing]

    running = asyncio.create_task(probe.advance(body))
    await pack.began.wait()
    await probe.supply_now(keys.INPUT, 7)
    assert await running == Completed([7, 1])


@in_virtual_time
async def test_a_later_wait_that_was_cancelled_keeps_its_deadline_when_repeated(monkeypatch):
    """RUN-AWAIT-AGAIN"""
    world = World(monkeypatch)

    async def ask(run):
        def approved():
            return run.awaiting("approved", bool, timeout=seconds(5), default=False)

        await approved()
        await race(approved(), run.sleep("nudge", seconds(2)))
        await run.step("nudge them", take, 0)
        await approved()
        return round(now())

    async with world.working(beside_step(ask)):
        assert await world.result() == Finished(10)


@pytest.mark.parametrize(
    "call",
    [
        lambda run, name: run.step(name, int, returns=int),
        lambda run, name: run.awaiting(name, int),
        lambda run, name: run.now(name),
        lambda run, name: run.child(name, "child/1", returns=int),
    ],
)
async def test_an_enum_as_a_name_is_refused_with_what_to_pass(probe, call):
    name = enum.StrEnum("Task", "SHIP").SHIP
    with pytest.raises(TypeError, match=r"the name of a call .* not Task: pass its \.value"):
        await probe.advance(lambda run: call(run, name))
