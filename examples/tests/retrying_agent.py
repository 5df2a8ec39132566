"""The agent's server, with a step that fails once beside another, and so keeps its token.

python -m examples.tests.retrying_agent PORT STORE
"""

import asyncio
import sys
from datetime import timedelta
from unittest import mock

from durable_flow import Retry, Run, tell, workflow
from examples.agent.__main__ import main

has_failed, has_answered = asyncio.Event(), asyncio.Event()


async def answer() -> None:
    if not has_failed.is_set():
        tell({"text": "Perhaps"})
        has_failed.set()
        raise ConnectionError("the model hung up")
    tell({"text": "It depends."})
    has_answered.set()


@workflow
async def support(run: Run, question: str) -> None:
    answering = run.step("answer", answer, retry=Retry(first=timedelta(milliseconds=1)))
    await asyncio.gather(answering, run.step("beside", has_answered.wait, returns=bool))


with mock.patch("examples.agent.__main__.support", support):
    asyncio.run(main(*sys.argv[1:]))
