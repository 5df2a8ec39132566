"""A fork of a workflow that waits for one signal again."""

from datetime import timedelta

import pytest

from durable_conformance.testing import MemoryDurable
from durable_core import Finished
from durable_flow.fork import fork
from durable_flow.runtime import Again, Run, Worker, answer, result, signal, start


async def expense(run: Run):
    if await run.input(bool):
        return Again(False)
    await run.awaiting("amount", int, timeout=timedelta(0), default=0)
    await run.awaiting("reminded", bool)
    await run.now("escalated")
    return await run.awaiting("amount", int)


async def settled(store, workflow):
    await Worker(store).settle({"expense": expense})
    return await result(store, workflow)


@pytest.mark.parametrize("begins_again", [False, True])
@pytest.mark.parametrize("once", [None, "event"])
@pytest.mark.parametrize(
    ("before", "amount"), [("escalated", 5), ("amount (durable:wait 2)", 7), ("reminded", 5)]
)
async def test_a_fork_keeps_a_signal_between_two_waits_unless_it_is_for_the_fork_point(
    before, amount, once, begins_again
):
    """RUN-FORK-WAIT"""
    store = MemoryDurable()
    await start(store, "expense/a", begins_again)
    await settled(store, "expense/a")
    await signal(store, "expense/a", "amount", 5, once=once)
    await signal(store, "expense/a", "reminded", True)
    assert await settled(store, "expense/a") == Finished(5)
    await fork(store, "expense/a", "expense/b", before=before)
    await signal(store, "expense/b", "reminded", True)
    await settled(store, "expense/b")
    await answer(store, "expense/b", "amount", 7)
    assert await settled(store, "expense/b") == Finished(amount)


async def test_in_a_fork_equal_signals_still_answer_one_wait_each():
    """RUN-FORK-WAIT"""
    store = MemoryDurable()
    await start(store, "expense/a", False)
    for key, value, once in [("amount", 0, "a"), ("amount", 0, "b"), ("reminded", True, "c")]:
        await signal(store, "expense/a", key, value, once=once)
    assert await settled(store, "expense/a") == Finished(0)
    await fork(store, "expense/a", "expense/b", before="escalated")
    assert await settled(store, "expense/b") == Finished(0)
