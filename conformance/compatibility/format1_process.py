"""Run as a process of its own by the tests of the migration from data format 1.

    python -m conformance.compatibility.format1_process COMMAND URL

work      a worker, inside a step until it reads a line
start     opens the store, reads a line, and starts a workflow
pickle    writes a workflow with another codec
"""

from __future__ import annotations

import asyncio
import base64
import logging
import pickle
import sys
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import cast

import durable_core
import durable_flow.runtime
from durable_flow.runtime import Run
from durable_flow.runtime.worker import Worker


class Pickle:
    """A codec that cannot decode JSON."""

    def encode(self, value: object, /) -> str:
        """Returns text."""
        return base64.b64encode(pickle.dumps(value)).decode()

    def decode(self, encoded: str, /) -> object:
        """Returns the value."""
        return pickle.loads(base64.b64decode(encoded))


async def _line(said: str) -> str:
    print(said, flush=True)
    return await asyncio.to_thread(sys.stdin.readline)


async def work(url: str) -> None:
    """Runs a workflow of the first release, until the process is killed."""

    async def body(run: Run) -> object:
        step = cast("Callable[..., Awaitable[object]]", run.step)
        return await step("slow", _line, str, "inside")

    async with durable_core.open(url, lease=timedelta(seconds=3)) as store:
        await durable_flow.runtime.start(store, "slow/1")
        async with Worker(store).running({"slow": body}):
            await asyncio.Event().wait()


async def start(url: str) -> None:
    """Is a client."""
    async with durable_core.open(url) as store:
        await _line("open")
        await durable_flow.runtime.start(store, "late/1")


async def pickled(url: str) -> None:
    """Leaves a workflow that no JSON codec can read."""
    async with durable_core.open(url, codec=Pickle()) as store:
        await durable_flow.runtime.start(store, "pickled/1", [1, 2])


if __name__ == "__main__":
    logging.basicConfig()
    asyncio.run({"work": work, "start": start, "pickle": pickled}[sys.argv[1]](sys.argv[2]))
