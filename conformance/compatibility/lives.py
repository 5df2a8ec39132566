"""Run with the code of a release: leaves workflows between two runs, and a half deleted one.

    python -m conformance.compatibility.lives COMMAND LAYOUT URL

work      runs them into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows and the messages as they are.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from datetime import timedelta
from typing import cast
from unittest import mock

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import StepFailed, Store
from durable_flow.context import carrying, current_step
from durable_flow.runtime import Again, Run, Worker, delete, send, start

BY_MESSAGE = "payment/by-message"  # a message with `ONCE` has created it
LOOP = "tally/loop"  # has read a message with `ONCE`, and has then begun again
OVERDUE = "session/overdue"  # no worker has seen its deadline, nor the later message with `start=`
HALF_DELETED = "order/half-deleted"  # its `delete` has only cancelled its child

ONCE = "first"
TAGS = {"shop": "7"}  # of the late message, as is the context
CONTEXT = {"tenant": 7}

_DEADLINE = timedelta(seconds=1)


async def _echo(text: str) -> str:
    return text


async def _read_context() -> dict[str, object]:
    return dict(current_step().context)


async def payment(run: Run) -> list[str]:
    """Returns one idempotency key, as it was before a wait and as it is afterwards."""
    await run.receive("order", str, after=None)
    key = run.idempotency_key("charge")
    recorded = await run.step("key", _echo, key)
    await run.awaiting("go", str)
    return [recorded, key]


async def tally(run: Run) -> Again[list[str]] | list[str]:
    """Collects one message in each iteration, until "end"."""
    seen = await run.input(list[str])
    (message,) = await run.receive("next", str, after=None, limit=1)
    return seen if message.value == "end" else Again([*seen, message.value])


async def session(run: Run) -> list[object]:
    """Returns its input, its first message and its context."""
    name = await run.input(str)
    (message,) = await run.receive("first", str, after=None)
    return [name, message.value, await run.step("context", _read_context)]


async def order(run: Run) -> str:
    """Acts on the failure of its child."""
    try:
        return await run.child("ship", "shipment/1", returns=str)
    except StepFailed:
        return "refunded"


async def shipment(run: Run) -> str:
    """Waits."""
    return await run.awaiting("go", str)


async def settle(store: Store) -> None:
    """Runs the workflows as far as they go."""
    bodies = {one.__name__: one for one in (payment, tally, session, order, shipment)}
    await Worker(store, name="worker").settle(bodies)


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await send(store, BY_MESSAGE, "book", start=None, once=ONCE)
        await send(store, LOOP, "one", start=[], once=ONCE)
        await start(store, HALF_DELETED, None)
        await settle(store)

        failing = mock.patch.object(type(store), "delete", side_effect=ConnectionError)
        with failing, suppress(ConnectionError):
            await delete(store, HALF_DELETED)

        await start(store, OVERDUE, "old", deadline=_DEADLINE)
        await asyncio.sleep(_DEADLINE.total_seconds())
        with carrying(lambda: CONTEXT):
            await send(store, OVERDUE, "late", start="new", tags=TAGS)
        die()


if __name__ == "__main__":
    run_command(work, None)
