"""Primitives that look shared, although nothing outside the pass will release them."""

import asyncio
import gc
from datetime import timedelta

from durable_conformance.passes import Sleeping, Waiting
from durable_core._engine.suspension import outside
from durable_core._introspection import heap

DAY = timedelta(days=1)
SHARED = {}


async def test_a_pass_collects_the_garbage_that_makes_its_queue_look_shared(probe, monkeypatch):
    """RUN-SUSPEND-HEAP: no automatic collection does that for the pass."""
    for delay in "_SEARCH", "_COLLECT", "_COLLECT_EVERY", "_WAIT_FACTOR":
        monkeypatch.setattr(heap, delay, 0)

    async def body(run):
        queue = asyncio.Queue()
        cycle = [queue]
        cycle.append(cycle)
        del cycle
        async with asyncio.TaskGroup() as group:
            group.create_task(queue.get())
            group.create_task(run.awaiting("approved", bool))

    gc.disable()
    try:
        assert await probe.advance(body) == Waiting(("approved",), ())
    finally:
        gc.enable()


async def test_a_pass_that_holds_a_slot_does_not_wait_a_lease_for_another(probe, monkeypatch):
    """RUN-SUSPEND-SHARED: its own branch keeps the only slot until an answer comes."""
    monkeypatch.setattr(outside, "_SLOT", 0)
    monkeypatch.setattr(heap, "_WAIT_FACTOR", 0)
    monkeypatch.setitem(SHARED, "slots", asyncio.Semaphore(1))

    async def ask(run, name):
        async with SHARED["slots"]:
            await run.awaiting(name, bool)

    async def body(run):
        await asyncio.gather(ask(run, "a"), ask(run, "b"))

    async with asyncio.timeout(60):
        assert isinstance(await probe.advance(body, budget=DAY, alive=DAY), Sleeping)
