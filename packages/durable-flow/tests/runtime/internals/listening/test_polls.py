"""The polls of a pass in which a step runs."""

import asyncio
from contextvars import Context
from types import SimpleNamespace

from timed_world import (
    W,
    World,
    answered,
    in_virtual_time,
    now,
    race,
    seconds,
    take,
)

from durable_core import (
    Completed,
    Finished,
    keys,
)
from durable_core.errors import Fenced
from durable_flow.runtime._engine.listening.listening import Listening
from durable_flow.runtime._engine.listening.revived import RevivedChild
from probe import Held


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


async def test_an_input_that_comes_beside_a_step_is_not_noted_as_asked(probe, tune):
    """RUN-EARLY"""
    tune(poll_interval=0.001)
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


CHILD = f"child/{W}"


async def test_a_revived_child_is_not_asked_again_while_a_poll_is_in_flight():
    """RUN-LISTEN-COST"""
    parent, ask = SimpleNamespace(is_waiting=True, wake_with_news=int), Held(None)
    child = RevivedChild(parent, CHILD, ask, Context())
    for _ in range(2):
        child.poll_soon()
    ask.go.set()
    await child.poll
    assert ask.runs == 1
