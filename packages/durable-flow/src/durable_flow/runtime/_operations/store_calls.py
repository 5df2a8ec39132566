"""Calls to a store that both the client and the engine make."""

from datetime import timedelta

from durable_core.contract import (
    Durable,
    Failed,
    Reviver,
    Streams,
    offers,
)
from durable_core.engines.stores import prefers
from durable_core.errors import Misconfigured, NotAsked


async def revive_failed(durable: Durable, workflow: str) -> bool:
    """Makes a failed workflow due, and returns whether it had failed.

    A store without its own `revive` sees only the failures in its own queue. [DUR-REVIVE]
    """
    if prefers(durable, Reviver, to="scheduler"):
        return await durable.revive(workflow)
    has_failed = isinstance(await durable.result(workflow), Failed)
    if has_failed:
        await durable.scheduler.make_due(workflow, revive=True)
    return has_failed


async def send_to_engine(
    durable: Durable, workflow: str, key: str, value: object, ahead: timedelta = timedelta(0)
) -> bool:
    """Writes a record under a reserved key and wakes the workflow, unless it has finished.

    Returns whether the workflow exists. [DUR-ARRIVE-ENGINE]
    """
    try:
        await durable.arrive(workflow, key, value, asked=True, ahead=ahead)
    except NotAsked as refused:
        return refused.state is not None
    return True


def streams_of(checkpointer: object) -> Streams:
    """Returns a checkpointer as `Streams`, or raises `Misconfigured` if it has no streams."""
    if not offers(checkpointer, Streams):
        raise Misconfigured(
            f"{type(checkpointer).__name__} has no streams, so `tell` and `told` cannot be used "
            "with it"
        )
    return checkpointer
