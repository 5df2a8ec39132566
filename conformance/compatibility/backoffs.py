"""Runs what is due, and ends: `python -m conformance.compatibility.backoffs LAYOUT URL up|down`.

It runs under a release. The last word is the state of the service that saves the votes.
"""

import asyncio
import sys
from datetime import timedelta

from conformance.compatibility.layouts import LAYOUTS
from durable_core import Retry, Run, Worker

VOTES = 7
HOUR = timedelta(hours=1)


async def work(layout: str, url: str, service: str) -> None:
    """Runs a poll that saves each vote in a branch of its own."""

    async def save(vote: int) -> int:
        if service == "down":
            raise ConnectionError
        return vote

    async def count(run: Run, voter: int) -> int:
        return await run.step(f"save {voter}", save, await run.awaiting(f"vote {voter}", int))

    async def poll(run: Run) -> int:
        return sum(await asyncio.gather(*(count(run, voter) for voter in range(VOTES))))

    async with LAYOUTS[layout].open(url) as durable:
        await Worker(durable, retry=Retry(first=HOUR, most=HOUR)).settle({"poll": poll})


if __name__ == "__main__":
    asyncio.run(work(*sys.argv[1:]))
