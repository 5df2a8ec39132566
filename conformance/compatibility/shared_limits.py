"""Runs what is due, and ends: `python -m conformance.compatibility.shared_limits URL`.

It runs under a release.
"""

import asyncio
import sys

import durable_core
from durable_core import Retry, Run, Worker
from durable_flow.limit import Limit

LOCK = Limit("stock", at_once=1)
QUOTA = Limit("mail", per_day=2)


async def do_nothing() -> None:
    pass


async def order(run: Run) -> None:
    async with run.hold("stock", LOCK):
        await run.step("reserve", do_nothing)
        await run.awaiting("paid", bool)


async def mail(run: Run) -> None:
    await run.step("send", do_nothing, limit=QUOTA, retry=Retry())


async def work(url: str) -> None:
    async with durable_core.open(url) as store:
        await Worker(store).settle([order, mail])


if __name__ == "__main__":
    asyncio.run(work(sys.argv[1]))
