"""Run with the code of a release: stores a schedule and a `Retry` with a codec that pickles.

python -m conformance.compatibility.pickles URL
"""

import asyncio
import sys
from datetime import timedelta

import durable_core
from conformance.compatibility.format1_process import Pickle
from durable_flow.schedule import pause, schedule

CRON = "0 9 1 1 *"
ZONE = "Europe/Berlin"
RETRY = durable_core.Retry(timedelta(seconds=2), timedelta(seconds=30))


async def write(url: str) -> None:
    """Leaves a schedule with a change that no worker has read, and a record with a `Retry`."""
    async with durable_core.open(url, codec=Pickle()) as store:
        await schedule(store, "report", CRON, zone=ZONE)
        await pause(store, "report")
        await store.checkpointer.supply("policy/1", "input", RETRY)


if __name__ == "__main__":
    asyncio.run(write(sys.argv[1]))
