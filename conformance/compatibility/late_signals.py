"""A monthly payment, and a worker for it that runs under any release until its input closes."""

import asyncio
import sys
from datetime import timedelta

from conformance.compatibility.layouts import LAYOUTS
from durable_core import Again, Run, Worker


async def monthly(run: Run) -> Again[int] | list[object]:
    """Returns whether the second month was paid, and the messages that nobody has read."""
    month = await run.input(int)
    await run.awaiting(f"open {month}", bool)
    is_paid = await run.awaiting("paid", bool, timeout=timedelta(milliseconds=1), default=False)
    await run.awaiting(f"close {month}", bool)
    if month == 1:
        return Again(2)
    return [is_paid, *(entry.value for entry in await run.pending("notes", object, after=None))]


async def main(store: str, url: str) -> None:
    """Works until the test closes the pipe."""
    async with LAYOUTS[store].open(url) as durable, Worker(durable).running({"monthly": monthly}):
        print("open", flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
