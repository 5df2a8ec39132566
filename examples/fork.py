"""A fork: rerun a workflow from one of its steps, under a new key.

python examples/fork.py [URL]
"""

import asyncio
import sys
from datetime import timedelta
from uuid import uuid4

from durable_flow import Retry, Run, serve, workflow
from durable_flow.fork import fork


async def research(topic: str) -> str:
    print(f"  researching {topic}: an hour's work")
    return f"notes on {topic}"


async def write(notes: str, tone: str) -> str:
    print(f"  writing in a {tone} tone")
    return f"a {tone} text from {notes}"


@workflow(retry=Retry())
async def article(run: Run, topic: str) -> str:
    notes = await run.step("researched", research, topic)
    tone = await run.awaiting("tone", str)
    return await run.step("written", write, notes, tone)


async def main(url: str = "sqlite:///examples.db") -> None:
    async with serve(url, article) as store:
        first, second = uuid4(), uuid4()
        await article.start(store, first, "tides")
        await article.signal(store, first, "tone", "dry")
        print(await article.result(store, first, wait=timedelta(minutes=1)))

        # The fork keeps the records before the wait, so the research does not run again.
        await fork(store, article.id(first), article.id(second), before="tone")
        await article.signal(store, second, "tone", "cheerful")
        print(await article.result(store, second, wait=timedelta(minutes=1)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
