"""An inbox: messages are stored until the workflow reads them, and `once` deduplicates them.

python examples/inbox.py [URL]
"""

import asyncio
import sys
from uuid import uuid4

import durable_core
from durable_core import Finished, Run, Worker, result


async def write_down(text: str) -> None:
    print(f"  {text}")


async def room(run: Run) -> int:
    """Print each message until "goodbye" arrives, and return their number."""
    last: str | None = None
    received = 0
    while True:
        # Waits for at least one message.
        for entry in await run.receive(f"read after {last}", str, after=last):
            await run.step(f"written {entry.key}", write_down, entry.value)
            last, received = entry.key, received + 1
            if entry.value == "goodbye":
                return received


async def main(url: str = "sqlite:///examples.db") -> None:
    async with durable_core.open(url) as store:
        workflow = f"room/{uuid4().hex[:8]}"
        worker = Worker(store)

        await store.deliver(workflow, "hello")  # no worker is running yet
        await store.deliver(workflow, "is anybody here?", once="message 2")
        # A duplicate, which is dropped.
        await store.deliver(workflow, "is anybody here?", once="message 2")
        await worker.settle({"room": room})

        await store.deliver(workflow, "goodbye")
        await worker.settle({"room": room})

        match await result(store, workflow, int):
            case Finished(received):
                print(f"{received} messages were received")
            case other:
                raise RuntimeError(f"the room did not close: {other}")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
