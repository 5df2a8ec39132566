"""Two entities, and a worker process for them that is killed.

Run as `python -m conformance.scenarios.entity_worker PLACE`.
"""

import asyncio
import sys
from collections.abc import Iterator
from datetime import datetime, timedelta

from conformance.scenarios.place import Place
from durable_flow import current_request, entity
from durable_flow.runtime import Run, Worker

Entries = list[tuple[int, datetime]]

DELAY = timedelta(milliseconds=300)


def timers(entries: Entries) -> Iterator[tuple[datetime, int]]:
    """Each fifth number comes back as its negative."""
    return ((at + DELAY, -number) for number, at in entries if number > 0 and number % 5 == 0)


@entity
async def audit(run: Run, number: int, numbers: list[int]) -> None:
    numbers.append(number)


@entity(timers=timers)
async def ledger(run: Run, number: int, entries: Entries) -> int:
    request = current_request(run)
    await run.step("pause", asyncio.sleep, 0.01, returns=object)
    entries.append((number, request.arrived_at))
    request.then(audit, request.key, number)
    return len(entries)


async def work(place: Place) -> None:
    async with place.open() as store:
        await Worker(store).run([ledger, audit])


if __name__ == "__main__":
    asyncio.run(work(Place.told(sys.argv[1])))
