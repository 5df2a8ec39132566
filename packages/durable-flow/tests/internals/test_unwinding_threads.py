"""How a pass waits for the thread of a plain workflow that is unwinding."""

import pytest
from parking_bench import Bench, add

from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._engine.suspension import outside
from durable_flow.runtime._engine.suspension.outside import Waiters
from durable_flow.workflows._workflow_thread import WorkflowThread


@pytest.mark.parametrize("cached", [True, False])
async def test_a_stalled_loop_does_not_make_an_unwinding_thread_look_hung(
    cached, caplog, monkeypatch
):
    """The thread has ended, but the loop stalls for a minute before it gets to that news."""
    deliver, look, true_time = WorkflowThread._deliver, Waiters.outside, Lane.true_time
    held, looks = [], []

    def hold_the_end(thread, message):
        if getattr(message, "error", None) is None:
            deliver(thread, message)
        else:
            held.extend([thread, message])

    def look_and_stall(*args, **options):
        if held:
            looks.append(None)
        if len(looks) == 2:
            deliver(*held)
        return look(*args, **options)

    monkeypatch.setattr(WorkflowThread, "_deliver", hold_the_end)
    monkeypatch.setattr(Waiters, "outside", look_and_stall)
    monkeypatch.setattr(Lane, "true_time", lambda lane: true_time(lane) + 60 * bool(looks))
    async with Bench(add, cached).running() as bench:
        await bench.do("start")
    assert len(looks) >= 2
    assert caplog.messages == []


async def test_the_wait_for_an_unwinding_thread_walks_no_objects(monkeypatch):
    """Such a walk reaches the store, and all workflows of a memory store."""
    deliver, look, walk = WorkflowThread._deliver, Waiters.outside, outside.shared_among
    held, walks = [], []

    def hold_the_end(thread, message):
        if getattr(message, "error", None) is None:
            deliver(thread, message)
        else:
            held.append((thread, message))

    def look_and_deliver(*args, **options):
        if held:
            deliver(*held.pop())
        return look(*args, **options)

    def count_walk(candidates, *args, **options):
        walks.append(candidates)
        return walk(candidates, *args, **options)

    monkeypatch.setattr(WorkflowThread, "_deliver", hold_the_end)
    monkeypatch.setattr(Waiters, "outside", look_and_deliver)
    monkeypatch.setattr(outside, "shared_among", count_walk)
    async with Bench(add, cached=False).running() as bench:
        await bench.do("start")
    assert walks == []
