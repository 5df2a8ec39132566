"""Lets an undo's message take the worker's store, if the undo's own client has the same database.

    def give_back(customer: str, cents: int, once: str) -> None:
        client.send(wallet, customer, cents, once=once)  # and not `current_store()`

Only the worker's store can make that write a crossing. A URL does not tell whether two stores have
one database, but the start of the undo's own workflow does.

[RUN-ENTITY-UNDO-SEND] An undo's message to an entity is a crossing also through another client on
    the worker's database, unless that client has joined a transaction.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import TypeVar, cast

from durable_core._flow.engine import guarded_step
from durable_core.client import status
from durable_core.contract import Catalog, Client, offers

T = TypeVar("T")


async def write_for_undo(
    client: Client, write: Callable[[Client], Coroutine[object, object, T]]
) -> T:
    """Returns `write(client)`. In an undo, `write` may get the worker's store instead."""
    step, other = guarded_step(), cast("object", client)
    if step is None or other is step.store or not offers(other, Catalog):
        return await write(client)
    store = cast("Catalog", step.store)  # as every server is
    theirs = await status(other, step.workflow)
    own = await _in_loop(step.loop, status(store, step.workflow))
    # If a failover has lost the whole workflow, the worker's store refuses the write.
    if own is None or (theirs is not None and theirs.first == own.first):
        return await _in_loop(step.loop, write(cast("Client", store)))
    return await write(client)


async def _in_loop(loop: asyncio.AbstractEventLoop, call: Coroutine[object, object, T]) -> T:
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call, loop))
