"""Waits until the workflows have handed over all that they owe each other."""

import asyncio
import time
from typing import Final, cast

from conformance.faults.crossings.bulletins import BULLETIN
from conformance.faults.crossings.couriers import COURIER, HANDLER
from conformance.faults.crossings.gifts import JAR, THANKS, WALLET
from conformance.faults.crossings.raffles import RAFFLE, ROUND
from conformance.faults.scene import Door
from durable_core import Catalog, Durable, Listed, keys
from durable_flow.runtime import workflows

_NAMES: Final = WALLET, JAR, THANKS, RAFFLE, ROUND, COURIER, HANDLER, BULLETIN
_PREFIXES: Final = keys.SCHEDULE, *(f"{name}/" for name in _NAMES)
_ENDED: Final = "finished", "failed"
_AT_REST: Final = *_ENDED, "waiting"


async def listed_at_rest(door: Door, patience: float) -> list[str]:
    """Returns the ids once nothing moves, or nothing has ended for `patience` seconds.

    A listing takes several reads, between which work can move to a workflow that it has passed. So
    it takes two equal listings.
    """
    before = list[Listed]()
    most_ended, until = 0, time.monotonic() + patience
    while True:
        listed = await door.call(_list_all)
        ended = sum(one.state in _ENDED for one in listed)
        if ended > most_ended:
            most_ended, until = ended, time.monotonic() + patience
        is_at_rest = listed == before and all(one.state in _AT_REST for one in listed)
        if is_at_rest or time.monotonic() > until:
            return [one.workflow for one in listed if not one.workflow.startswith(keys.SCHEDULE)]
        before = listed
        await asyncio.sleep(0.3)


async def _list_all(store: Durable[object]) -> list[Listed]:
    catalog = cast("Catalog", store)  # each of the places has one
    listed = list[Listed]()
    for prefix in _PREFIXES:
        after = None
        while page := await workflows(catalog, prefix=prefix, after=after):
            listed += page
            after = page[-1].workflow
    return listed
