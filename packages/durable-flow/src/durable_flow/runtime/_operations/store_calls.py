"""Calls to a store that both the client and the engine make."""

from datetime import timedelta

from durable_core.contract import (
    Catalog,
    Durable,
    Failed,
    Listed,
    Locator,
    Reviver,
    Streams,
    offers,
)
from durable_core.engines.stores import looks_up, prefers
from durable_core.errors import Misconfigured, NotAsked


async def revive_failed(durable: Durable, workflow: str) -> bool:
    """Makes a failed workflow due, and returns whether it had failed.

    Without DUR-REVIVE the store sees only its own queue.
    """
    if prefers(durable, Reviver, to="scheduler"):
        return await durable.revive(workflow)
    has_failed = isinstance(await durable.result(workflow), Failed)
    if has_failed:
        await durable.scheduler.make_due(workflow, revive=True)
    return has_failed


async def look_up(store: Catalog, workflow: str) -> Listed | None:
    """Returns a workflow as the store lists it, or `None` if it is unknown. [CAT-LOOKUP]"""
    if looks_up(store):
        return await store.look_up(workflow)
    found = await store.workflows(prefix=workflow, limit=1)
    return found[0] if found and found[0].workflow == workflow else None


async def listed_in(store: Catalog, workflow: str) -> Listed | None:
    """Returns a workflow as its own queue shows it, or `None` if it is unknown."""
    listed = await look_up(store, workflow)
    if listed is not None and listed.other_queue and offers(store, Locator):
        return await store.locate(workflow)
    return listed


async def send_to_engine(
    durable: Durable, workflow: str, key: str, value: object, ahead: timedelta = timedelta(0)
) -> bool:
    """Sends a record to a workflow's engine, unless it has finished.

    Returns whether the workflow exists. [DUR-ARRIVE-ENGINE]
    """
    try:
        await durable.arrive(workflow, key, value, asked=True, ahead=ahead)
    except NotAsked as refused:
        return refused.state is not None
    return True


def streams_of(checkpointer: object) -> Streams:
    """Returns the half of a store that has streams. Raises: `Misconfigured` when it has none."""
    if not offers(checkpointer, Streams):
        raise Misconfigured(
            f"{type(checkpointer).__name__} has no streams, so `tell` and `told` cannot be used "
            "with it"
        )
    return checkpointer
