"""A worker leaves the workflows of a later engine alone. [RUN-WORK-MARKED]

`conformance/scenarios/test_later_engine.py` has jobs, children, entities and holds, on every store.
"""

import asyncio
import logging
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Cancelled, Finished, JsonCodec, NotParsed, Retry
from durable_flow.runtime import Worker, WorkflowCache, cancel, result, signal, start, status
from durable_flow.runtime.events import PassEnded, PutBack
from durable_flow.runtime.execution import resume

W = "order/1"
MINUTE = timedelta(minutes=1)
REASON = "it needs a worker of a later release, which has run it: upgrade the worker shop:7"


class Shop:
    def __init__(self, **options):
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock, **options)
        self.done = []
        self.events = []
        self.worker = Worker(
            self.store, name="shop:7", retry=Retry(attempts=1), observer=self.events.append
        )

    async def do(self, what) -> None:
        self.done.append(what)

    async def order(self, run):
        try:
            await run.step("charge", self.do, "charge")
            await run.awaiting("paid", bool)
        except Cancelled:
            await run.step("refund", self.do, "refund")
            raise

    async def mark(self, workflow=W):
        records = await self.store.checkpointer.load(workflow)
        number = sum(key.startswith("life:order:") for key in records) + 1
        mark = {"order": [{"engine": 2, "after": len(records)}]}
        await self.store.checkpointer.supply(workflow, f"life:order:{number}", mark)

    async def assert_left_alone(self):
        """Lets the worker take the workflow three times."""
        before = await self.store.checkpointer.load(W)
        self.events.clear()
        for _ in range(3):
            await self.worker.settle({"order": self.order})
            self.clock.advance(MINUTE)
        assert [type(event) for event in self.events] == [PutBack] * 3
        assert await self.store.checkpointer.load(W) == before
        assert self.done == []
        assert await result(self.store, W) is None


async def test_a_marked_workflow_shows_why_it_waits_and_uses_no_attempt():
    """RUN-WORK-MARKED"""
    shop = Shop()
    await start(shop.store, W)
    await shop.mark()
    await shop.assert_left_alone()
    await shop.worker.settle({"order": shop.order})
    listed = await status(shop.store, W)
    assert (listed.state, listed.reason) == ("retrying", REASON)
    shop.clock.advance(MINUTE)
    (turn,) = await shop.store.begin(timedelta(0), MINUTE)
    assert (turn.delivery.attempt, turn.delivery.lapses) == (1, 0)


async def test_a_cancellation_is_left_to_the_later_engine():
    """RUN-WORK-MARKED: the workflow would end without its cleanup."""
    shop = Shop()
    await start(shop.store, W)
    await shop.mark()
    await cancel(shop.store, W)
    await shop.assert_left_alone()


async def test_a_passed_deadline_is_left_to_the_later_engine():
    """RUN-WORK-MARKED"""
    shop = Shop()
    await start(shop.store, W, deadline=MINUTE)
    await shop.mark()
    shop.clock.advance(2 * MINUTE)
    await shop.assert_left_alone()


@pytest.mark.parametrize("lapses", [1, 2, 6])
async def test_lost_workers_are_neither_noted_nor_forgotten(lapses):
    """RUN-WORK-MARKED"""
    shop = Shop()
    await start(shop.store, W)
    await shop.mark()
    for _ in range(lapses):
        assert await shop.store.begin(timedelta(0), MINUTE)
        shop.clock.advance(10 * MINUTE)
    await shop.assert_left_alone()
    (turn,) = await shop.store.begin(timedelta(0), MINUTE)
    assert turn.delivery.lapses == lapses


class Wrapping:
    """A codec whose output is JSON for another value, so that a worker would note it."""

    def encode(self, value):
        return JsonCodec().encode([value])

    def decode(self, stored):
        return JsonCodec().decode(stored)[0]


async def test_no_codec_is_noted():
    """RUN-WORK-MARKED"""
    shop = Shop(codec=Wrapping())
    await start(shop.store, W)
    await shop.mark()
    await shop.assert_left_alone()


async def test_a_mark_is_found_behind_an_order_of_this_engine():
    """RUN-WORK-MARKED"""

    async def parallel(run):
        await asyncio.gather(run.awaiting("paid", bool), run.awaiting("packed", bool))

    shop = Shop()
    await start(shop.store, W)
    await shop.worker.settle({"order": parallel})
    assert "life:order:1" in await shop.store.checkpointer.load(W)
    await shop.mark()
    await signal(shop.store, W, "paid", True)
    await shop.assert_left_alone()


async def test_it_comes_back_soon_at_first_and_is_logged_once(caplog):
    """RUN-WORK-MARKED"""
    shop = Shop()
    caplog.set_level(logging.WARNING, "durable_core")
    for workflow in W, "order/2":
        await start(shop.store, workflow)
        await shop.mark(workflow)
    for _ in range(2):
        await shop.worker.settle({"order": shop.order})
        shop.clock.advance(MINUTE)
    delays = [event.again_in.total_seconds() for event in shop.events]
    for delay, most in zip(delays, [0.25, 0.25, 60, 60], strict=True):
        assert most / 2 <= delay <= most
    (logged,) = caplog.messages
    assert "Upgrade this worker" in logged


async def test_a_cached_pass_does_not_go_on_past_a_mark():
    """RUN-WORK-MARKED"""
    shop = Shop()
    events = asyncio.Queue()

    async def order(run):
        await run.step("charge", shop.do, "charge")
        await run.awaiting("paid", bool)
        await run.step("ship", shop.do, "ship")

    async def next_end():
        while not isinstance(event := await events.get(), PassEnded | PutBack):
            pass
        return event

    worker = Worker(shop.store, cache=WorkflowCache(min_records=0), observer=events.put_nowait)
    await start(shop.store, W)
    async with worker.running({"order": order}):
        await next_end()
        assert "life:cached" in await shop.store.checkpointer.load(W)
        await shop.mark()
        await signal(shop.store, W, "paid", True)
        before = await shop.store.checkpointer.load(W)
        assert isinstance(await next_end(), PutBack)
    assert await shop.store.checkpointer.load(W) == before
    assert shop.done == ["charge"]


async def test_a_result_that_looks_like_the_mark_is_none():
    """RUN-WORK-MARKED"""

    async def look_up() -> dict:
        return {"order": [{"engine": 2, "after": 0}]}

    async def order(run):
        await run.step("engine", look_up)
        await asyncio.gather(run.awaiting("paid", bool), run.step("pack", shop.do, "pack"))

    shop = Shop()
    await start(shop.store, W)
    await shop.worker.settle({"order": order})
    await signal(shop.store, W, "paid", True)
    await shop.worker.settle({"order": order})
    assert await result(shop.store, W) == Finished(None)


async def test_resume_refuses_a_marked_workflow_before_any_write():
    """RUN-WORK-MARKED"""
    shop = Shop()
    await start(shop.store, W)
    await shop.mark()
    await cancel(shop.store, W)
    checkpointer = shop.store.checkpointer
    before = await checkpointer.load(W)
    holder = await checkpointer.claim(W, MINUTE, MINUTE)
    with pytest.raises(NotParsed, match="a later release has run this workflow"):
        await resume(checkpointer, holder, shop.order, durable=shop.store)
    assert await checkpointer.load(W) == before
    assert shop.done == []
