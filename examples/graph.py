"""Parallel steps: a flight and a hotel are searched for concurrently, and a third step needs both.

python examples/graph.py [URL]
"""

import asyncio
import sys
from datetime import timedelta
from uuid import uuid4

from durable_flow import Retry, Run, serve, workflow


async def flight(city: str) -> int:
    print(f"  looking for a flight to {city}")
    return 240


async def hotel(city: str) -> int:
    print(f"  looking for a hotel in {city}")
    return 310


async def total(flight: int, hotel: int) -> int:
    return flight + hotel


@workflow(retry=Retry())
async def quote(run: Run, city: str) -> int:
    async with asyncio.TaskGroup() as group:
        fare = group.create_task(run.step("flight", flight, city))
        room = group.create_task(run.step("hotel", hotel, city))
    return await run.step("total", total, fare.result(), room.result())


async def main(url: str = "sqlite:///examples.db") -> None:
    async with serve(url, quote) as store:
        key = uuid4()
        await quote.start(store, key, "Turin")
        print(await quote.result(store, key, wait=timedelta(minutes=1)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
