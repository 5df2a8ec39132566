"""What clients and workers ask of a store through its optional protocols."""

import time
from asyncio.events import get_running_loop
from collections.abc import Callable

from durable_core.backend._wrappers import looks_up
from durable_core.contract import Catalog, Listed, Locator, OwnClock, offers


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


def monotonic_of(store: object) -> Callable[[], float]:
    """Returns the store's monotonic clock, which a test can move, or else the system's."""
    return store.monotonic if offers(store, OwnClock) else time.monotonic


def clock_for_waits(store: object) -> Callable[[], float]:
    """Like `monotonic_of`, for timeouts. It prefers the event loop's clock to the system's.

    freezegun stops the system's clock, but can leave the loop's running.
    """
    return store.monotonic if offers(store, OwnClock) else get_running_loop().time
