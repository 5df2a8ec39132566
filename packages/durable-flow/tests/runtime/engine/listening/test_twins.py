"""Ordinary programs that were right when waits heard nothing beside a step, and stay right."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_turn
from timed_world import (
    CACHES,
    OTHERS,
    WAYS,
    W,
    World,
    answered,
    in_virtual_time,
    now,
    race,
    received,
    seconds,
    take,
    until,
)

from durable_conformance.testing import replay
from durable_core import Cancelled, Finished, NotParsed, Retry
from durable_flow.runtime import Again, cancel, send, signal


def noting(log):
    async def work(duration) -> None:
        log.append("began")
        await asyncio.sleep(duration)
        log.append("ended")

    return work


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("way", WAYS))
@in_virtual_time
async def test_a_step_beside_a_wait_runs_once_and_to_its_end(monkeypatch, way, cache):
    wait, deliver = WAYS[way]
    world, log = World(monkeypatch, latency=0.01), []

    async def body(run):
        _, got = await asyncio.gather(run.step("pack", noting(log), 5), wait(run))
        return got + await run.awaiting("more", int)

    async with world.working(body, others=OTHERS, cache=cache) as store:
        await until(2)
        await deliver(store, W)
        await until(8)
        await signal(store, W, "more", 1)
        assert await world.result() == Finished(8)
    assert log == ["began", "ended"]
    assert await replay(store, W, body)


@in_virtual_time
async def test_a_signal_does_not_interrupt_a_step_that_may_run_only_once(monkeypatch):
    world, log = World(monkeypatch), []

    async def body(run):
        await race(answered(run), run.step("pay", noting(log), 5, at_most_once=True))
        await run.sleep("rest", seconds(10))

    async with world.working(body) as store:
        await until(2)
        await signal(store, W, "go", 7)
        assert await world.result() == Finished(None)
    assert log == ["began", "ended"]


@in_turn(
    pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("is_corrected", [False, True])
)
@in_virtual_time
async def test_a_mistyped_signal_does_not_interrupt_a_step(monkeypatch, is_corrected, cache):
    """RUN-SUSPEND-LISTEN"""
    world, log = World(monkeypatch, latency=0.01), []

    async def body(run):
        try:
            return (await asyncio.gather(run.step("pack", noting(log), 10), answered(run)))[1]
        except NotParsed:
            return f"refused after the step {log[-1]}"

    async with world.working(body, cache=cache) as store:
        await until(1)
        await signal(store, W, "go", "seven")
        if is_corrected:
            await until(4)
            await signal(store, W, "go", 7)
        expected = 7 if is_corrected else "refused after the step ended"
        assert await world.result() == Finished(expected)
    assert log == ["began", "ended"]


@pytest.mark.parametrize("way", ["signal", "message"])
@pytest.mark.parametrize("duration", [0.48, 0.5, 0.52, 0.54, 0.56, 0.58, 0.6])
@in_virtual_time
async def test_what_is_heard_just_as_the_step_ends_is_not_lost_by_again(monkeypatch, way, duration):
    wait, deliver = WAYS[way]
    world = World(monkeypatch, latency=0.02)

    async def body(run):
        return await race(wait(run), run.step("batch", take, duration)) or Again(None)

    async with world.working(body) as store:
        await until(0.3)
        await deliver(store, W)
        assert await world.result() == Finished(7)


@pytest.mark.parametrize("is_away", [False, True])
@in_virtual_time
async def test_a_timeout_around_a_step_fires_beside_a_wait(monkeypatch, is_away):
    world, stopped = World(monkeypatch), []

    async def slow() -> None:
        try:
            await asyncio.sleep(30)
        finally:
            stopped.append(now())

    async def body(run):
        go = asyncio.create_task(answered(run))
        with suppress(TimeoutError):
            async with asyncio.timeout(3):
                return await run.step("slow", slow)
        go.cancel()
        return "late"

    async with world.working(body):
        await until(1)
        world.is_away = is_away
        await until(10)
        world.is_away = False
        assert await world.result() == Finished("late")
    assert 3 <= stopped[0] < (5.1 if is_away else 3.1)


@in_virtual_time
async def test_timers_that_are_due_in_an_outage_share_their_delay(monkeypatch):
    """RUN-LISTEN-TIMER"""
    world, delays = World(monkeypatch), []

    async def nap(duration):
        await asyncio.sleep(duration)
        delays.append(now() - duration)

    async def body(run):
        return (await asyncio.gather(answered(run), nap(3), nap(3.1)))[0]

    async with world.working(body) as store:
        await until(1)
        world.is_away = True
        await until(10)
        assert len(delays) == 2
        assert max(delays) < 2.1
        world.is_away = False
        await signal(store, W, "go", 7)
        assert await world.result() == Finished(7)


@in_virtual_time
async def test_a_ticker_beside_a_wait_keeps_its_pace_and_costs_few_calls(monkeypatch):
    """RUN-LISTEN-TIMER"""
    world = World(monkeypatch, latency=0.01)

    async def body(run):
        go = asyncio.create_task(answered(run))
        step = asyncio.create_task(run.step("long", take, 5))
        ticks = 0
        while not step.done():
            await asyncio.sleep(0.02)
            ticks += 1
        go.cancel()
        return ticks

    async with world.working(body):
        assert (await world.result()).value > 235
    assert world.reads["load"] < 30


@in_virtual_time
async def test_a_stream_of_messages_does_not_hold_up_a_timeout(monkeypatch):
    world = World(monkeypatch, latency=0.01)

    async def body(run):
        last = None
        with suppress(TimeoutError):
            async with asyncio.timeout(1):
                for number in range(300):
                    (entry,) = await run.receive(f"read {number}", int, after=last, limit=1)
                    last = entry.key
        return number

    async with world.working(body) as store:
        for number in range(300):
            await send(store, W, number)
        assert (await world.result()).value < 55


@in_virtual_time
async def test_a_sleep_that_ends_in_an_outage_does_not_interrupt_a_step(monkeypatch):
    """RUN-LISTEN-TIMER: and the signal from before the outage still wins."""
    world, log = World(monkeypatch), []

    async def body(run):
        paying = run.step("pay", noting(log), 100, at_most_once=True)
        return (await asyncio.gather(paying, race(run.sleep("late", seconds(5)), answered(run))))[1]

    async with world.working(body) as store:
        await until(1.1)
        await signal(store, W, "go", 7)
        world.is_away = True
        await until(90)
        world.is_away = False
        assert await world.result() == Finished(7)
    assert log == ["began", "ended"]


@in_virtual_time
async def test_a_step_beside_a_wait_outlasts_an_outage(monkeypatch):
    world, log = World(monkeypatch), []

    async def body(run):
        return (await asyncio.gather(run.step("pack", noting(log), 100), answered(run)))[1]

    async with world.working(body) as store:
        await until(1)
        world.is_away = True
        await until(90)
        world.is_away = False
        await signal(store, W, "go", 7)
        assert await world.result() == Finished(7)
    assert log == ["began", "ended"]


@in_virtual_time
async def test_a_signal_does_not_cut_a_backoff_short(monkeypatch):
    world, attempts = World(monkeypatch), []

    async def flaky() -> None:
        attempts.append(now())
        if len(attempts) == 1:
            raise ConnectionError

    async def body(run):
        retrying = run.step("flaky", flaky, retry=Retry(first=seconds(10)))
        return (await asyncio.gather(retrying, run.step("long", take, 20), answered(run)))[2]

    async with world.working(body) as store:
        await until(1)
        await signal(store, W, "go", 7)
        assert await world.result() == Finished(7)
    assert attempts[1] >= 5


@in_virtual_time
async def test_a_signal_after_a_cancellation_begins_nothing(monkeypatch):
    world, log = World(monkeypatch), []

    async def ship(run):
        await answered(run)
        await run.step("ship", noting(log), 0)

    async def body(run):
        try:
            await asyncio.gather(run.step("pack", take, 5), ship(run))
        except Cancelled:
            return "undone"

    async with world.working(body) as store:
        await until(1.1)
        await cancel(store, W)
        await signal(store, W, "go", 7)
        assert await world.result() == Finished("undone")
    assert not log


@in_virtual_time
async def test_a_wait_that_the_function_has_left_behind_is_not_woken(monkeypatch):
    """RUN-SUSPEND-LISTEN, RUN-CLOSED"""
    world, heard = World(monkeypatch), []

    async def listen(run):
        heard.append(await answered(run))

    async def body(run):
        tasks = [asyncio.create_task(listen(run)), asyncio.create_task(run.step("last", take, 5))]
        await asyncio.sleep(0)
        return len(tasks)

    async with world.working(body) as store:
        await until(1)
        await signal(store, W, "go", 7)
        assert (await world.result(), heard) == (Finished(2), [])


@in_virtual_time
async def test_steps_and_timers_do_not_look_and_a_sleep_only_at_its_end(monkeypatch):
    """RUN-LISTEN-COST"""
    world = World(monkeypatch)

    async def body(run):
        await asyncio.gather(run.step("long", take, 9), run.sleep("nap", seconds(2)), take(3))

    async with world.working(body):
        await until(1.9)
        assert not world.reads
        await until(8)
        assert world.reads == {"load": 1}


@in_virtual_time
async def test_a_workflow_that_only_waits_does_not_look(monkeypatch):
    """RUN-LISTEN-COST"""
    world = World(monkeypatch)
    async with world.working(received, cache=CACHES[1]):
        await until(0.1)
        world.reads.clear()
        await until(8)
        assert not world.reads


@pytest.mark.parametrize("can_search", [True, False])
@in_virtual_time
async def test_cancellable_steps_look_once_a_second(monkeypatch, can_search):
    """RUN-LISTEN-COST, RUN-STEP-CANCELLABLE: also more of them than take turns."""
    world, workflows = World(monkeypatch), [f"w/{number}" for number in range(120)]
    if not can_search:
        monkeypatch.delattr(type(world.store.checkpointer), "having")

    async def body(run):
        await run.step("long", take, 60, cancellable=True)

    async with world.working(body, workflows, limit=200):
        await until(0.7)
        world.reads.clear()
        await until(2.7)
        assert world.reads == ({"having": 2} if can_search else {"load": 240})


@in_virtual_time
async def test_a_cancellable_step_of_the_cleanup_does_not_look(monkeypatch):
    """RUN-LISTEN-COST, RUN-STEP-CANCELLABLE: the pass knows of the cancellation already."""
    world = World(monkeypatch)

    async def body(run):
        try:
            await answered(run)
        except Cancelled:
            world.reads.clear()
            await run.step("undo", take, 5, cancellable=True)
            return dict(world.reads)

    async with world.working(body) as store:
        await until(1)
        await cancel(store, W, "enough")
        await until(10)
        assert await world.result() == Finished({})
