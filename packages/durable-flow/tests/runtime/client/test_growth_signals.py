"""What a signal costs does not depend on the history, nor on the signals before it."""

import pytest
from counting import counting_calls

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core import Finished
from durable_core.backend import _excerpts
from durable_core.contract import Recorded
from durable_flow.runtime import Worker, result, signal, start


async def batch(run):
    return sum([await run.awaiting(f"item {n}", int) for n in range(await run.input(int))])


async def with_signals(items, signals):
    store = MemoryDurable(clock=ManualClock())
    await start(store, "batch/1", items)
    for number in range(signals):
        await signal(store, "batch/1", f"item {number}", 1, once=f"event {number}")
    return store


async def test_a_wait_does_not_read_the_signals_for_other_keys():
    """RUN-SIGNAL-COST: among ten times the signals, each costs the same."""
    costs = []
    for items in (10, 100):
        store = await with_signals(items, items)
        with counting_calls() as calls:
            await Worker(store).settle(batch)
        assert await result(store, "batch/1") == Finished(items)
        costs.append(calls.total() / items)
    assert costs[1] < 1.2 * costs[0]


@pytest.mark.parametrize("key", ["item 0", "item 500"], ids=["answered", "early"])
async def test_a_sender_does_not_read_the_history(key):
    """RUN-SIGNAL-COST: after ten times the signals and answers, one more costs the same."""
    costs = []
    for signals in (10, 100):
        store = await with_signals(1_000, signals)
        await Worker(store).settle(batch)
        with counting_calls() as calls:
            await signal(store, "batch/1", key, 1)
        costs.append(calls.total())
    assert costs[1] < 1.2 * costs[0]


async def test_a_store_without_excerpts_gives_the_same_results(monkeypatch):
    class Lacking:
        """The protocol, as a store that has no such method sees it."""

    monkeypatch.setattr(_excerpts, "Excerpts", Lacking)
    monkeypatch.delattr(MemoryCheckpointer, "excerpt")
    store = await with_signals(3, 1)
    await Worker(store).settle(batch)
    assert await signal(store, "batch/1", "item 0", 5) == Recorded(1, False)
    assert await signal(store, "batch/1", "item 2", 5) == Recorded(5, True)
    assert await signal(store, "batch/1", "item 2", 6) == Recorded(5, False)
