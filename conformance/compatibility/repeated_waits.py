"""Loops whose waits a worker of version 0.5 repeats without waiting.

`python -m conformance.compatibility.repeated_waits URL [STEP]` runs what is due, under a release,
and prints the steps that it begins. It dies in the step that is named.
"""

import asyncio
import os
import sys
from datetime import timedelta

import durable_core
from durable_flow.runtime import Run, Worker

begun: list[str] = []
fatal_steps: list[str] = []


async def do(name: str) -> None:
    """Notes that a step has begun. Each charge is declined."""
    begun.append(name)
    if name in fatal_steps:
        print(begun, flush=True)
        os._exit(0)
    if name.startswith("charge"):
        raise ConnectionError("declined")


async def dunning(run: Run) -> str:
    """Charges three times. A worker that is to stop does so at the signal "go"."""
    pause_after = await run.input(lambda given: given)
    outcome = "suspend"
    for number in range(3):
        try:
            await run.step(f"charge {number}", do, f"charge {number}")
        except ConnectionError:
            if await run.awaiting("card", bool, timeout=timedelta(0), default=False):
                outcome = "activate"
                break
        if number == pause_after:
            await run.step("mail", do, "mail")
            await run.awaiting("go", bool)
    await run.step(outcome, do, outcome)
    await run.awaiting("close", bool)
    return outcome


async def main(url: str) -> None:
    """Runs the workflows until none is due."""
    async with durable_core.open(url) as durable:
        await Worker(durable).settle({"dunning": dunning})
    print(begun)


if __name__ == "__main__":
    fatal_steps += sys.argv[2:]
    asyncio.run(main(sys.argv[1]))
