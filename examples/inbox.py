"""An inbox: messages are stored until the workflow reads them, and `once` deduplicates them.

python examples/inbox.py [URL]
"""

import asyncio
import sys
from datetime import timedelta
from uuid import uuid4

from durable_flow import Finished, Retry, Run, serve, workflow
from durable_flow import open as open_store


async def write_down(text: str) -> None:
    print(f"  {text}")


@workflow(retry=Retry())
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
    key = uuid4()
    async with open_store(url) as store:  # no worker is running yet
        await room.start(store, key)
        await room.send(store, key, "hello")
        await room.send(store, key, "is anybody here?", once="message 2")
        # A duplicate, which is dropped.
        await room.send(store, key, "is anybody here?", once="message 2")

    async with serve(url, room) as store:
        await room.send(store, key, "goodbye")
        match await room.result(store, key, wait=timedelta(minutes=1)):
            case Finished(received):
                print(f"{received} messages were received")
            case other:
                raise RuntimeError(f"the room did not close: {other}")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
