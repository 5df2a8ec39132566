"""A DAG of steps: the flight and the hotel are searched for concurrently.

python examples/graph.py [URL]
"""

import asyncio
import sys
from datetime import timedelta
from uuid import uuid4

import durable_core
from durable_core import Run, result, start
from durable_core.worker import Worker
from durable_flow.graph import Node, compute


async def flight(city: str) -> int:
    print(f"  looking for a flight to {city}")
    return 240


async def hotel(city: str) -> int:
    print(f"  looking for a hotel in {city}")
    return 310


async def total(flight: int, hotel: int) -> int:
    return flight + hotel


async def trip(run: Run) -> int:
    city = await run.input(str)
    flights = Node("flight", flight, city)
    hotels = Node("hotel", hotel, city)
    return await compute(run, Node("total", total, flights, hotels))


async def main(url: str = "sqlite:///examples.db") -> None:
    async with durable_core.open(url) as store:
        workflow = f"trip/{uuid4().hex[:8]}"
        await start(store, workflow, "Turin")
        async with Worker(store).running({"trip": trip}):
            print(await result(store, workflow, int, wait=timedelta(seconds=20)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
