"""The guide's reader of a stream keeps nothing of a failed attempt."""

import asyncio
from datetime import timedelta

from durable_conformance.memory import MemoryDurable
from durable_flow import Retry, Worker, tell, workflow
from examples.tests.pages import Flaky, Page

BRIEFLY = Retry(first=timedelta(milliseconds=1))


def test_a_retry_beside_a_running_step_replaces_its_words(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page, store = Page("streaming"), MemoryDurable()
    model, has_answered = Flaky(1), asyncio.Event()

    async def answer() -> None:
        tell("it")
        model.called("why?")
        tell("depends")
        has_answered.set()

    @workflow
    async def chat(run) -> None:
        answering = run.step("answer", answer, retry=BRIEFLY)
        await asyncio.gather(answering, run.step("beside", has_answered.wait, returns=bool))

    async def read():
        await chat.start(store, 1)
        async with asyncio.timeout(60), Worker(store).running([chat]):
            return await page["words_by_step"](store, "chat/1")

    assert asyncio.run(read()) == {"answer": ["it", "depends"]}
