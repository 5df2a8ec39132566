"""A failed node of a graph, under a worker and under `run_durably`."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.testing import MemoryDurable
from durable_core import Finished, Retry, Worker, result, start
from durable_core.execution import ALIVE, BUDGET
from durable_flow.graph import Node, compute, run_durably


class Publishing:
    """The mail fails once, while the upload runs."""

    def __init__(self):
        self.ran = []
        self.mailed = asyncio.Event()
        needs = Node("upload", self.upload), Node("mail", self.mail)
        self.graph = Node("publish", self.publish, after=needs)

    async def upload(self) -> None:
        self.ran.append("upload")
        await self.mailed.wait()

    async def mail(self) -> None:
        self.ran.append("mail")
        if self.ran.count("mail") == 1:
            raise ConnectionError
        self.mailed.set()

    async def publish(self) -> str:
        return "published"


async def test_the_workers_retry_of_a_node_interrupts_no_other():
    publishing = Publishing()

    async def release(run):
        return await compute(run, publishing.graph)

    store = MemoryDurable()
    await start(store, "release/1")
    moment = timedelta(milliseconds=1)
    await Worker(store, retry=Retry(first=moment, most=moment)).settle([release])
    assert await result(store, "release/1") == Finished("published")
    assert sorted(publishing.ran) == ["mail", "mail", "upload"]


async def test_run_durably_stores_nothing_but_results():
    publishing = Publishing()
    checkpointer = MemoryDurable().checkpointer
    holder = await checkpointer.claim("release/1", BUDGET, ALIVE)
    with pytest.raises(ConnectionError):
        await run_durably(publishing.graph, checkpointer, holder)
    assert await run_durably(publishing.graph, checkpointer, holder) == "published"
    assert set(await checkpointer.load("release/1")) == {"upload", "mail", "publish"}
