"""The history of a retry loop around a `gather`, as 0.16 has stored it."""

import asyncio
from contextlib import suppress

from orders import HOUR, ORDER, Orders

from durable_core import Finished
from durable_flow.runtime import start


async def test_a_stored_loop_whose_repetition_did_not_wait_goes_on():
    """RUN-STEP-NAME: both steps have failed once, and "b" has raised after its repetition began."""
    shop = Orders()

    async def order(run):
        for _ in range(3):
            with suppress(ConnectionError):
                await asyncio.gather(shop.step(run, "a"), shop.step(run, "b"))
                return True
        return False

    await start(shop.store, ORDER)
    caught = {"kind": "ConnectionError", "message": "b", "attempt": 1, "due": None}
    raised = {"classes": ["builtins:ConnectionError"], "text": "b", "args": ["b"], "attributes": {}}
    records = {
        "life:order:1": {"order": [], "waiting": ["a", "b"]},
        "life:order:2": {"order": ["a", {"skip": 0}, "b"]},
        "a": "a",
        "b": "b",
        "life:order:3": {"order": ["a", "b"]},
        "again:1:b": {**caught, "repeated": False, "cleanup": False, "at": "", "raised": raised},
    }
    checkpointer = shop.store.checkpointer
    holder = await checkpointer.claim(ORDER, HOUR, HOUR)
    for key, value in records.items():
        await checkpointer.record(holder, key, value)
    await checkpointer.release(holder)

    assert await shop.work(order) == Finished(True)
    assert not shop.tried
