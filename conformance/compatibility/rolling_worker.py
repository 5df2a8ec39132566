"""A worker process of the rolling deploy.

Run as `python -m conformance.compatibility.rolling_worker LAYOUT URL NAME FOLDER`.

It runs under a release and under this code. Each effect appends a line to `FOLDER/effects`.
"""

from __future__ import annotations

import asyncio
import signal
import sys
from datetime import timedelta
from pathlib import Path

from conformance.compatibility.layouts import LAYOUTS
from durable_core import Retry
from durable_flow.runtime import Run, Worker

LEASE = timedelta(seconds=10)
ROUNDS = 3


class Shop:
    """Workflows whose results say which worker ran each step."""

    def __init__(self, name: str, folder: Path) -> None:
        self._name = name
        self._effects = folder / "effects"

    async def _effect(self, what: str) -> str:
        with self._effects.open("a") as file:
            file.write(f"{what}\n")
        return self._name

    async def order(self, run: Run) -> object:
        """In each round: waits for a message, and makes every kind of call."""
        workers: list[str] = []
        last = None
        for number in range(ROUNDS):
            (message,) = await run.receive(f"message {number}", int, after=last, limit=1)
            assert message.value == number
            last = message.key
            await run.now(f"clock {number}")
            await run.sleep(f"sleep {number}", timedelta(milliseconds=1))
            keys = [f"{side} {number}" for side in ("left", "right")]
            workers += await asyncio.gather(
                *(run.step(key, self._effect, f"{run.workflow} {key}") for key in keys)
            )
            workers.append(
                await run.child(f"child {number}", f"part/{run.workflow}/{number}", returns=str)
            )
        return workers

    async def part(self, run: Run) -> object:
        """A child of `order`."""
        return await run.step("make", self._effect, run.workflow)


async def main(layout: str, url: str, name: str, folder: str) -> None:
    """Works until SIGTERM. Prints a line when the store is open."""
    shop = Shop(name, Path(folder))
    async with LAYOUTS[layout].open(url, lease=LEASE) as durable:
        worker = Worker(durable, limit=2, retry=Retry(attempts=1), name=name)
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.drain)
        print("open", flush=True)
        await worker.run({"order": shop.order, "part": shop.part})


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
