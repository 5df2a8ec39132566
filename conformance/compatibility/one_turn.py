"""Runs what is due, and ends: `python -m conformance.compatibility.one_turn LAYOUT URL`.

It runs under a release.
"""

from __future__ import annotations

import asyncio
import os
import sys

from conformance.compatibility.layouts import LAYOUTS
from durable_flow.runtime import Run, Worker

ROUNDS = 4


async def process_id() -> int:
    """Says who has run the step."""
    return os.getpid()


async def rounds(run: Run) -> object:
    """Waits for an answer in each round, and then runs a step."""
    processes: list[int] = []
    for number in range(ROUNDS):
        await run.awaiting(f"go {number}", bool)
        processes.append(await run.step(f"step {number}", process_id))
    return processes


async def main(layout: str, url: str) -> None:
    """Runs the workflows until none is due."""
    async with LAYOUTS[layout].open(url) as durable:
        await Worker(durable).settle({"w": rounds})


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
