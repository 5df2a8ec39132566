"""Races of a child, whose worker crashes as it starts that child."""

import asyncio

import pytest
from shop import HOUR

from durable_core.errors import Fenced
from durable_flow.runtime import signal, start

ID = "booking/1"
QUOTE = "quote/1"
CALLS = {
    "sleep": lambda run: run.sleep("expired", HOUR),
    "timeout": lambda run: run.awaiting("withdrawn", bool, timeout=HOUR, default=False),
    "signal": lambda run: run.awaiting("paid", bool),
    "message": lambda run: run.receive("mail", str, after=None),
    "child": lambda run: run.child("quote", QUOTE, returns=int, cancellable=False),
    "cancellable child": lambda run: run.child("quote", QUOTE, returns=int, cancellable=True),
}


async def quote(run):
    return await run.awaiting("price", int)


async def first_of(run, *names):
    tasks = {name: asyncio.create_task(CALLS[name](run)) for name in names}
    done, pending = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return next(name for name in names if tasks[name] in done)


async def crash(shop, booking, is_lost):
    """Runs the booking up to a write that is lost, and returns whether there was one.

    The store takes no later write of that pass either.
    """
    checkpointer, lost = shop.store.checkpointer, []
    real_record = checkpointer.record

    async def record(holder, key, value, **options):
        if holder.workflow == ID and (lost or is_lost(key)):
            lost.append(key)
            raise Fenced(ID, holder.token)
        return await real_record(holder, key, value, **options)

    await start(shop.store, ID)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(checkpointer, "record", record)
        await shop.settle({"booking": booking, "quote": quote})
    return bool(lost)


async def end_child(shop):
    await signal(shop.store, QUOTE, "price", 100)
    await shop.settle({"quote": quote})
