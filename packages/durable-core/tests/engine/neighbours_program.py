"""A worker of core, whose orders are healthy, and whose other workflows are not.

    python neighbours_program.py URL LEASE_SECONDS WORKFLOW...

It returns once those workflows have ended.
"""

import asyncio
import ctypes
import resource
import sys
import threading
from datetime import timedelta

import durable_core
from durable_core import Retry, Run, Worker


async def charge() -> str:
    await asyncio.sleep(0.1)
    return "paid"


async def decode() -> None:
    await asyncio.sleep(0.02)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    ctypes.string_at(0)


def download() -> None:
    threading.Event().wait()


async def order(run: Run) -> str:
    return await run.step("charge", charge, retry=Retry())


async def segfault(run: Run) -> None:
    await run.step("decode", decode, retry=Retry())


async def hang(run: Run) -> None:
    await run.step("download", download, retry=Retry())


async def main(url: str, lease: timedelta, workflows: list[str]) -> None:
    async with durable_core.open(url, lease=lease) as store:
        async with Worker(store, budget=lease / 2).running([order, segfault, hang]):
            for workflow in workflows:
                await durable_core.result(store, workflow, wait=timedelta(minutes=2))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], timedelta(seconds=float(sys.argv[2])), sys.argv[3:]))
