"""Takes one turn of a job that kills its process: `python -m … LAYOUT URL FILE`.

It runs under a release, and notes each attempt in the file.
"""

from __future__ import annotations

import asyncio
import os
import sys
from datetime import timedelta
from pathlib import Path

from conformance.compatibility.layouts import LAYOUTS
from durable_core import Failed, Run, Worker

LEASE = timedelta(seconds=0.5)


def crash(file: str) -> None:
    """Ends the process without any cleanup."""
    with Path(file).open("a") as attempts:
        attempts.write("began\n")
    os._exit(9)


async def main(layout: str, url: str, file: str) -> None:
    """Works until the process ends, or the workflow has failed."""

    async def crashes(run: Run) -> None:
        await run.step("run", crash, file)

    async with LAYOUTS[layout].open(url, lease=LEASE) as durable:
        while not isinstance(await durable.result("w/1"), Failed):
            await Worker(durable, crashes=2).settle({"w": crashes})
            await asyncio.sleep(0.02)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
