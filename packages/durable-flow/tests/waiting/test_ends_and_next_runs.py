"""Waiters and later messages at the end of a workflow."""

import asyncio
from unittest import mock

import pytest
from shop import HOUR, SECOND, Shop

from durable_conformance.testing import one_pass
from durable_core import Failed, Finished
from durable_core.errors import Misconfigured
from durable_flow.context import carrying, current_step
from durable_flow.runtime import Run, cancel, send, start
from durable_flow.runtime.worker._endings.decisions import Fail
from durable_flow.runtime.worker._failures.crash_loops import CrashLoopDetector
from durable_flow.waiting import result_of

JOB = "index/waiting:7"


async def index(run: Run) -> int:
    return await run.input(int)


async def waiter(run: Run) -> str:
    return repr(await result_of(run, "end", JOB, int))


async def test_a_waiter_gets_the_result_of_a_waiting_key_that_has_finished():
    """RUN-JOB-WAITING-KEY-RESULT: also if a call removes that result a moment later."""
    shop = Shop()
    load = shop.store.checkpointer.load

    async def load_before_a_call(workflow, **options):
        records = await load(workflow, **options)
        if workflow == JOB:
            shop.store.checkpointer.load = load
            await send(shop.store, JOB, "call", start=8)
        return records

    await start(shop.store, JOB, 7)
    await shop.settle([index])
    await start(shop.store, "waiter/1")
    shop.store.checkpointer.load = load_before_a_call
    await shop.settle([index, waiter])
    assert await shop.result("waiter/1") == Finished(repr(Finished(7)))


async def test_a_waiter_needs_the_whole_store():
    shop = Shop()
    await start(shop.store, "waiter/1")
    with pytest.raises(Misconfigured, match="was given only a checkpointer"):
        await one_pass(shop.store.checkpointer, "waiter/1", waiter)


async def test_a_cancellation_before_the_timeout_wins_beside_a_running_step():
    """RUN-WAITERS-WAIT"""
    shop, has_ended = Shop(), asyncio.Event()

    async def wait(run: Run) -> None:
        try:
            shop.log.append(await result_of(run, "end", "index/1", int, timeout=SECOND / 100))
        finally:
            has_ended.set()

    async def get_cancelled() -> None:
        for _ in range(200):
            await asyncio.sleep(0)
        await cancel(shop.store, "both/1", "unwanted")
        shop.clock.advance(10 * SECOND)
        await asyncio.sleep(0.05)  # for the timer of the wait

    async def both(run: Run) -> None:
        await asyncio.gather(wait(run), run.step("cancel", get_cancelled))

    await start(shop.store, "index/1", 7, delay=HOUR)
    await start(shop.store, "both/1")
    await shop.settle([index, both])
    assert (shop.log, await shop.result("both/1")) == ([], Failed("unwanted", cancelled=True))


@pytest.mark.parametrize("context", [{}, {"tenant": 7}])
async def test_a_message_starts_the_next_run_after_one_that_is_cancelled_without_a_pass(context):
    """RUN-SEND-UNREAD, RUN-SEND-CANCEL"""
    shop = Shop()

    async def read_context() -> dict[str, int]:
        return dict(current_step().context)

    async def reader(run: Run) -> list[object]:
        (message,) = await run.receive("message", str, after=None)
        return [await run.input(int), message.value, await run.step("context", read_context)]

    await send(shop.store, "reader/1", "first", start=1)
    await cancel(shop.store, "reader/1")
    with carrying(lambda: context):
        await send(shop.store, "reader/1", "second", start=2)
    with mock.patch.object(CrashLoopDetector, "admit", side_effect=[Fail("crashes", None), None]):
        await shop.settle([reader])
    assert await shop.result("reader/1") == Finished([2, "second", context])
