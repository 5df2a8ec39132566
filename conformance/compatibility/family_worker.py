"""A worker for a parent or for its child: `python -m … LAYOUT URL QUEUE`.

It runs under a release, and works once for each line of input. A child that has reported its end
waits for another line before the store gets that end.
"""

import asyncio
import sys
from unittest import mock

from conformance.compatibility.layouts import LAYOUTS
from durable_core import Retry, Run, Worker

OUTAGES = ["the carrier is unavailable"]


async def ship() -> str:
    """Fails once in a process."""
    if OUTAGES:
        raise ConnectionError(OUTAGES.pop())
    return "shipped"


async def shipment(run: Run) -> str:
    """The child."""
    return await run.step("ship", ship, retry=Retry(attempts=1))


async def order(run: Run) -> str:
    """The parent."""
    return await run.child("deliver", "shipment/1", returns=str, queue="shipments")


async def main(layout: str, url: str, queue: str) -> None:
    """Prints one line for each line of input."""
    async with LAYOUTS[layout].open(url, queue=queue) as store:
        finish = mock.AsyncMock(wraps=store.finish)

        async def finish_later(_store: object, *arguments: object, **options: object) -> object:
            if queue == "shipments":
                print("reported", flush=True)
                await asyncio.to_thread(sys.stdin.readline)
            return await finish(*arguments, **options)

        with mock.patch.object(type(store), "finish", finish_later):
            while await asyncio.to_thread(sys.stdin.readline):
                await Worker(store).settle({"order": order, "shipment": shipment})
                print("idle", flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
