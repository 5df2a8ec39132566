"""An approval with a timeout. The first decision wins, and a late sender is notified.

python examples/approval.py [URL]
"""

import asyncio
import sys
from datetime import timedelta
from uuid import uuid4

import durable_core
from durable_core import Durable, Finished, Run, Worker, result, signal, start


async def expense(run: Run) -> str:
    what = await run.input(str)
    approved = await run.awaiting("approved", bool, timeout=timedelta(seconds=1), default=False)
    return f"{what} is paid for" if approved else f"{what} is not paid for"


async def outcome(store: Durable, workflow: str) -> str:
    """Wait for the result of a workflow, which may run in any process."""
    match await result(store, workflow, str, wait=timedelta(seconds=30)):
        case Finished(value):
            return value
        case other:
            raise RuntimeError(f"{workflow} did not finish: {other}")


async def main(url: str = "sqlite:///examples.db") -> None:
    async with durable_core.open(url) as store, asyncio.TaskGroup() as group:
        worker = Worker(store)
        group.create_task(worker.run({"expense": expense}))

        train, dinner = f"expense/{uuid4().hex[:8]}", f"expense/{uuid4().hex[:8]}"
        await start(store, train, "the train")
        await start(store, dinner, "the dinner")

        # Any process can signal, even before the workflow waits.
        await signal(store, train, "approved", True)
        print(await outcome(store, train))
        print(await outcome(store, dinner))

        late = await signal(store, dinner, "approved", True)
        print(f"a signal after the timeout: first={late.first}, stored value={late.value}")
        worker.drain()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
