"""The worker of `test_schedules.py`, whose runs return their input.

Run as `python -m conformance.compatibility.reports URL`.
"""

import asyncio
import sys

import durable_core
from durable_core import Run, Worker


async def report(run: Run) -> object:
    return await run.input(object)


async def work(url: str) -> None:
    async with durable_core.open(url) as store:
        await Worker(store).settle([report])


if __name__ == "__main__":
    asyncio.run(work(sys.argv[1]))
