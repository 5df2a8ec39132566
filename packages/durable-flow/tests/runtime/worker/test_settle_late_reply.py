"""`settle` ends only when the store has said, after the last turn, that nothing is due."""

import asyncio

from durable_conformance.testing import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, start


async def test_settle_takes_what_a_turn_made_due_while_an_empty_reply_was_on_its_way(monkeypatch):
    """RUN-SETTLE: here it is the child of that turn."""
    store, asked = MemoryDurable(), asyncio.Event()
    begin = store.begin

    async def slow_when_empty(*arguments, **options):
        taken = await begin(*arguments, **options)
        if not taken:
            asked.set()
            await asyncio.sleep(0.05)
        return taken

    async def parent(run):
        await run.step("wait", asked.wait, returns=bool)
        return await run.child("child", "child/1", returns=int)

    async def child(run):
        return 1

    monkeypatch.setattr(store, "begin", slow_when_empty)
    await start(store, "parent/1")
    await Worker(store).settle({"parent": parent, "child": child})
    assert await result(store, "parent/1") == Finished(1)
