"""Continues the workflow `report` as new, and records a large value in its next iteration."""

import asyncio
import sys
from datetime import timedelta

import durable_core

HOUR = timedelta(hours=1)
LARGE = "x" * 10_000


async def main(url: str) -> None:
    """Writes with whichever release is installed."""
    async with durable_core.open(url) as store:
        checkpointer = store.checkpointer
        holder = await checkpointer.claim("report", HOUR, HOUR)
        assert holder is not None
        assert (await checkpointer.load("report"))["pages"] == LARGE
        await checkpointer.restart(holder, 2)
        holder = await checkpointer.claim("report", HOUR, HOUR)
        assert holder is not None
        await checkpointer.record(holder, "pages", LARGE.upper())
        await checkpointer.release(holder)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
