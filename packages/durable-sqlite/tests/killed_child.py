"""A worker that is killed, with children, a cancelled order and an endless loop:
`python killed_child.py URL LOG`.
"""

from __future__ import annotations

import asyncio
import os
import sys

from durable_core import Cancelled
from durable_flow.runtime import Again, Run, serve


async def note(line: str) -> str:
    """Leave a line that survives whatever happens next."""
    log = os.open(sys.argv[2], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(log, f"{line}\n".encode())
    os.close(log)
    await asyncio.sleep(0.02)
    return line


async def parent(run: Run) -> list[int]:
    async with asyncio.TaskGroup() as group:
        children = [
            group.create_task(run.child(f"{one}", f"child/{one}", one, returns=int))
            for one in range(5)
        ]
    return [child.result() for child in children]


async def child(run: Run) -> int:
    number = await run.input(int)
    for step in range(3):
        await run.step(f"{step}", note, f"child {number} {step}")
    return number * number


async def order(run: Run) -> None:
    await run.step("charge", note, "charge")
    try:
        await run.awaiting("shipped", bool)
    except Cancelled:
        for step in range(10):
            await run.step(f"undo {step}", note, f"undo {step}")
        raise


async def loop(run: Run) -> Again[int] | str:
    turn = await run.input(int)
    await run.step("work", note, f"turn {turn}")
    return Again(turn + 1) if turn < 40 else "enough"


async def main() -> None:
    async with serve(sys.argv[1], parent, child, order, loop):
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main())
