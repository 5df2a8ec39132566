"""One test for each condition of waits and listening that no everyday workflow needs."""

import asyncio
from contextlib import suppress
from contextvars import Context
from types import SimpleNamespace

import pytest
from timed_world import (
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

from durable_conformance.passes import Completed
from durable_core import (
    Again,
    Cancelled,
    Finished,
    GiveUp,
    Worker,
    cancel,
    keys,
    result,
    revive,
    send,
    start,
)
from durable_core._engine.listening import watch
from durable_core._engine.listening.listening import Listening
from durable_core._engine.listening.revived import RevivedChild
from durable_core.errors import Fenced
from probe import Held

CHILD = f"child/{W}"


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
async def test_a_sleep_that_ends_in_an_outage_ends_a_pass_in_which_no_step_runs(monkeypatch):
    """RUN-LISTEN-TIMER: the workflow continues once the store is back."""
    world, asked = World(monkeypatch), []

    async def give_up(_):
        asked.append(now())
        raise Fenced(W, 1, None, "the store is away")

    async def body(run):
        late = race(run.sleep("late", seconds(5)), answered(run))
        await asyncio.gather(take(20), late)
        return "late"

    monkeypatch.setattr(Listening, "_catch_up", give_up)
    async with world.working(body):
        assert await world.result() == Finished("late")
    assert len(asked) == 1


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


def with_revived_child(parent):
    """Returns a workflow function whose child fails, and once revived at 10 ends at 13.2."""

    async def ship() -> int:
        if now() < 10:
            raise GiveUp("out of stock")
        await until(13.2)
        return 7

    async def body(run):
        if run.workflow == CHILD:
            return await run.step("ship", ship)
        return await beside_step(parent)(run)

    return body


@pytest.mark.parametrize(("patience", "expected"), [(0.1, None), (3.3, 7), (60, 7)])
@in_virtual_time
async def test_a_wait_for_a_revived_child_can_end_without_a_turn_to_poll(
    monkeypatch, patience, expected
):
    """RUN-LISTEN-COST: by a timeout, by the look before one, or by a search for the outcome."""
    world = World(monkeypatch)

    async def parent(run):
        if now() < 10:
            return await child_ended(run)
        return await race(child_ended(run), asyncio.sleep(patience))

    store = world.store
    await start(store, W)
    async with Worker(store, grace=seconds(0)).running(with_revived_child(parent)):
        await until(10)
        monkeypatch.setattr(watch, "_IN_TURN", 0)
        await revive(store, W)
        await until(14)
        assert await result(store, W) == Finished(expected)


async def test_a_revived_child_is_not_asked_again_while_a_poll_is_in_flight():
    """RUN-LISTEN-COST"""
    parent, ask = SimpleNamespace(is_waiting=True, wake_with_news=int), Held(None)
    child = RevivedChild(parent, CHILD, ask, Context())
    for _ in range(2):
        child.poll_soon()
    ask.go.set()
    await child.poll
    assert ask.runs == 1


async def test_a_key_that_is_no_text_is_refused_as_for_any_call(probe):
    with pytest.raises(TypeError, match="the key of workflow 'w' must be a str"):
        await probe.advance(lambda run: run.awaiting(["go"], int))


async def test_an_input_that_comes_beside_a_step_is_no_early_answer(probe, monkeypatch):
    """RUN-EARLY"""
    monkeypatch.setattr("durable_core._engine.listening.listening._POLL", 0.001)
    pack = Held(1)

    async def body(run):
        packing = asyncio.create_task(run.step("pack", pack, returns=int))
        number = await run.input(int)
        pack.go.set()
        return [number, await packing, *run._pass.early.asked]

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


@in_virtual_time
async def test_a_wait_that_times_out_during_the_last_step_before_again_is_not_logged(
    monkeypatch, caplog
):
    """RUN-SIGNAL-UNSEEN: it has read nothing that the next iteration could miss."""
    world = World(monkeypatch)

    async def listen(run):
        return await run.awaiting("stop", bool, timeout=seconds(1), default=False)

    async def body(run):
        if await run.input(bool | None):
            return "ended"
        stop = asyncio.create_task(listen(run))
        await run.step("mail", take, 2)
        stop.cancel()
        return Again(True)

    async with world.working(body):
        assert await world.result() == Finished("ended")
    assert "ended during the last step" not in caplog.text
