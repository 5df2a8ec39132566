"""What readers see of a workflow in another queue, and of one that is deleted."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.testing import MemoryDurable
from durable_core import Failed, GiveUp
from durable_core.errors import Misconfigured
from durable_flow.runtime import Run, Worker, cancel, delete, result, revive, start, status, told
from durable_split import SplitDurable


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch):
    monkeypatch.setattr("durable_flow.runtime.client._result._RECHECK", 0.001)


class BoundToItsQueue:
    """A store without DUR-REVIVE whose catalog shows all queues."""

    def __init__(self, store):
        self._store = store
        self._own_queue = SplitDurable(store.checkpointer, store.scheduler)
        self.checkpointer, self.scheduler, self.arrive = (
            store.checkpointer,
            store.scheduler,
            store.arrive,
        )
        self.result, self.watch = self._own_queue.result, self._own_queue.watch
        self.counts = self.recent = self.due = self.ended = self.workers = self.failure = (
            self.sweep
        ) = NotImplementedError

    async def workflows(self, *, prefix, limit):
        return [await self._store.locate(prefix)]


async def render(run: Run):
    await run.tell("progress", "half")
    raise GiveUp("out of memory")


async def follow(store, workflow, **options):
    return [entry.value async for entry in told(store, workflow, **options)]


@pytest.mark.parametrize("can_revive", [True, False])
async def test_a_failure_is_seen_from_another_queue(can_revive):
    """RUN-ANY-QUEUE: also by those who wait for it already."""
    gpu = MemoryDurable(queue="gpu")
    web = MemoryDurable(memory=gpu.memory)
    web = web if can_revive else BoundToItsQueue(web)
    await start(gpu, "render/1")
    waiting = asyncio.gather(
        result(web, "render/1", wait=timedelta(minutes=1)), follow(web, "render/1")
    )
    await Worker(gpu).settle(render)
    assert await waiting == [Failed("out of memory"), ["half"]]
    assert (await status(web, "render/1")).state == "failed"
    if can_revive:
        assert await revive(web, "render/1")
        assert (await status(gpu, "render/1")).state == "due"
    else:
        for call in (revive, cancel):
            with pytest.raises(Misconfigured, match="queue='gpu'"):
                await call(web, "render/1")


@pytest.mark.parametrize("is_split", [False, True])
async def test_a_reader_ends_when_its_workflow_is_deleted(is_split):
    """RUN-TOLD: it waits for one that is yet to be started, but not again after that has gone."""
    memory = MemoryDurable()
    store = SplitDurable(memory.checkpointer, memory.scheduler) if is_split else memory

    async def chat(run: Run):
        await run.tell("greeting", "hello")
        await run.awaiting("reply", str)

    reader = told(store, "chat/1")
    first = asyncio.ensure_future(anext(reader))
    assert not (await asyncio.wait([first], timeout=0.01))[0]
    await start(store, "chat/1")
    await Worker(store).settle(chat)
    number = (await first).number
    await delete(store, "chat/1")
    assert [entry async for entry in reader] == []
    assert await follow(store, "chat/1", after=number) == []
