"""The worker of `test_options.py`: `python -m conformance.compatibility.probes URL QUEUE`.

It runs what is due under a release, with a codec, and ends.
"""

import asyncio
import sys
from base64 import b64decode, b64encode

import durable_core
from durable_core import JsonCodec, Run, Worker


class OpaqueCodec:
    """Stores nothing that can be read as JSON."""

    def encode(self, value: object) -> str:
        return b64encode(JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded: str) -> object:
        return JsonCodec().decode(b64decode(encoded).decode())


CODEC = OpaqueCodec()


async def probe(run: Run) -> object:
    await run.now("began")  # where a cancellation arrives
    return await run.input(object)


async def work(url: str, queue: str) -> None:
    async with durable_core.open(url, queue=queue, codec=CODEC) as store:
        await Worker(store).settle([probe])


if __name__ == "__main__":
    asyncio.run(work(*sys.argv[1:]))
