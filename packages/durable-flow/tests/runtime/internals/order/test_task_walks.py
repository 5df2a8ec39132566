"""When a replay searches the tasks of the process for the holder of a semaphore."""

import asyncio
from datetime import timedelta
from types import SimpleNamespace

import pytest

from durable_core import Completed
from durable_flow.runtime._engine.suspension import outside
from durable_flow.runtime._introspection import heap
from probe import Effect, Held

HOUR = timedelta(hours=1)


@pytest.fixture(autouse=True)
def short_wait_for_a_slot(tune):
    tune(wait_for_semaphore=0.01)


def quoting(slots, names=("slow", "quick", "last")):
    """Returns a body in which `slow` takes a slot first, and returns last."""
    slow = Held("slow")

    async def body(run):
        returned = []

        async def quote(name):
            async with slots:
                await run.step(name, slow if name == "slow" else Effect(name), returns=str)
            returned.append(name)
            if name == "last":
                slow.go.set()

        await asyncio.gather(*map(quote, names))
        await run.step(f"buy {returned[0]}", Effect("bought"), returns=str)
        await run.sleep("end", HOUR)
        return returned

    return body


async def test_a_replay_waits_for_a_slot_before_it_looks_for_the_holder(probe, monkeypatch):
    """RUN-SUSPEND-WALK: a slot that is freed meanwhile costs no walk of the process's tasks."""
    slots = asyncio.Semaphore(2)
    await probe.advance(quoting(slots))
    probe.clock.advance(HOUR)
    is_blocked, walks = asyncio.Event(), []
    contended = outside.Waiters._contended

    def noted(waiters, at_shared, *arguments):
        if at_shared:
            is_blocked.set()
        return contended(waiters, at_shared, *arguments)

    async def other_workflow():
        async with slots:
            await is_blocked.wait()

    other = asyncio.create_task(other_workflow())
    with monkeypatch.context() as patch:
        # Without these two lines the pass has other reasons to wait.
        heap.HEAP.settle(slots)  # so it is shared beyond doubt
        patch.setattr(outside, "_SLOT", 0)
        patch.setattr(heap, "_WALK", HOUR.total_seconds())
        patch.setattr(outside.Waiters, "_contended", noted)
        patch.setattr(asyncio, "all_tasks", lambda: walks.append(1) or set())
        outcome = await probe.advance(quoting(slots), alive=HOUR)
    await other
    assert (outcome, walks) == (Completed(["quick", "last", "slow"]), [])


def test_an_expensive_walk_delays_the_next(monkeypatch):
    """RUN-SUSPEND-WALK: for all passes, however long they have waited."""
    clock = SimpleNamespace(now=0.0)
    timing = SimpleNamespace(monotonic=lambda: clock.now, thread_time=lambda: clock.now)
    monkeypatch.setattr(heap, "time", timing)
    walks = heap.TaskWalks()
    assert walks.is_due(waited=1)
    with walks.walking():
        clock.now += 1
    assert not walks.is_due(waited=1_000)
    clock.now += 100
    assert walks.is_due(waited=1_000)
    assert not walks.is_due(waited=1)
