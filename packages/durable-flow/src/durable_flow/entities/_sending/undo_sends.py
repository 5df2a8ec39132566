"""Lets an undo's message take the worker's store, if the undo's own client has the same database.

    def give_back(customer: str, cents: int, once: str) -> None:
        client.send(wallet, customer, cents, once=once)  # and not `current_store()`

Only the worker's store can make that write a crossing. A URL does not tell whether two stores have
one database, but the start of the undo's own workflow does.

[RUN-ENTITY-UNDO-SEND] An undo's message to an entity is a crossing also through another client on
    the worker's database and with its codec, unless that client has joined a transaction or blocks
    an event loop.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import cast

from durable_core.codec import coding_of
from durable_core.contract import Catalog, Client, Footed, offers
from durable_core.errors import Fenced
from durable_flow._bridge.store_thread import blocks_event_loop
from durable_flow.runtime._interface.steps import CallingStep, attempting, calling_step
from durable_flow.runtime.client import status

_SAMPLE = "a message"


async def write_for_undo[T](
    client: Client, write: Callable[[Client], Coroutine[object, object, T]]
) -> T:
    """Returns `write(client)`. In an undo, `write` may get the worker's store instead."""
    step, other = _guarded_undo(), cast("object", client)
    if step is None:
        return await write(client)
    claim = step.notes.claim
    if claim.store is None or other is claim.store or not offers(other, Catalog):
        return await write(client)
    if blocks_event_loop.get() or not _have_same_codec(claim.store, other):
        return await write(client)
    # Every store that can lose writes has a catalog.
    store, workflow = cast("Catalog", claim.store), step.notes.workflow
    theirs = await status(other, workflow)
    own = await _in_loop(step.loop, status(store, workflow))
    if own is None:  # the workflow was deleted, or a failover has lost it
        raise Fenced(workflow, claim.holder.token)
    if theirs is None or theirs.first != own.first:
        return await write(client)
    return await _in_loop(step.loop, write(cast("Client", store)))


def _guarded_undo() -> CallingStep | None:
    """Returns the calling step if it is an undo, on a store that can lose writes."""
    attempt = attempting.get()
    if attempt is None or attempt.has_ended or (step := calling_step("send")) is None:
        return None
    return step if step.policy.is_undo and offers(step.notes.checkpointer, Footed) else None


def _have_same_codec(store: object, other: object) -> bool:
    """Returns whether `other` can decode what `store` encodes.

    Two codecs of one class may still have different encryption keys.
    """
    own, theirs = coding_of(store), coding_of(other)
    if own is None or theirs is None or type(own.codec) is not type(theirs.codec):
        return False
    try:
        return theirs.codec.decode(own.codec.encode(_SAMPLE)) == _SAMPLE
    except Exception:  # each library has its own error for a wrong key
        return False


async def _in_loop[T](loop: asyncio.AbstractEventLoop, call: Coroutine[object, object, T]) -> T:
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call, loop))
