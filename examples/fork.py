"""A fork: rerun a workflow from one of its steps, under a new id.

python examples/fork.py [URL]
"""

import asyncio
import sys
from uuid import uuid4

import durable_core
from durable_core import Durable, Run, Worker, result, signal, start
from durable_flow.fork import fork


async def research(topic: str) -> str:
    print(f"  researching {topic}: an hour's work")
    return f"notes on {topic}"


async def write(notes: str, tone: str) -> str:
    print(f"  writing in a {tone} tone")
    return f"a {tone} text from {notes}"


async def article(run: Run) -> str:
    notes = await run.step("researched", research, await run.input(str))
    tone = await run.awaiting("tone", str)
    return await run.step("written", write, notes, tone)


async def answer(store: Durable, workflow: str, tone: str) -> None:
    """Run the workflow until it waits, signal it, and print its result."""
    worker = Worker(store)
    await worker.settle({"article": article})
    await signal(store, workflow, "tone", tone)
    await worker.settle({"article": article})
    print(await result(store, workflow, str))


async def main(url: str = "sqlite:///examples.db") -> None:
    async with durable_core.open(url) as store:
        first, second = f"article/{uuid4().hex[:8]}", f"article/{uuid4().hex[:8]}"
        await start(store, first, "tides")
        await answer(store, first, "dry")

        # The fork keeps the records before the wait, so the research does not run again.
        await fork(store, first, second, before="tone")
        await answer(store, second, "cheerful")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
