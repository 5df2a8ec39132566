"""A shutdown, an interrupt or a lost claim at an unusual moment of a turn."""

import asyncio
import os
import runpy
import signal as signals
import time
from contextlib import ExitStack, suppress
from types import SimpleNamespace
from unittest import mock

import pytest
from settling import caching_in_settle
from shop import SECOND, Shop

from durable_core import Finished
from durable_core.contract import Turn
from durable_core.errors import Fenced
from durable_flow.runtime import Worker, WorkflowCache, serve, signal, start
from durable_flow.runtime.events import PassBegan, PassEnded, StoreLost
from durable_flow.runtime.worker._cache.cache import Cache
from durable_flow.runtime.worker._loop.loop import Stage
from durable_flow.runtime.worker._shutdown import os_signals as _os_signals


@pytest.fixture
def shop():
    return Shop()


def endings(events):
    return [event.ending for event in events if isinstance(event, PassEnded)]


async def order(run):
    return await run.awaiting("paid", bool)


async def test_an_interrupt_in_the_workers_own_code_requeues_the_workflow(shop):
    """RUN-WORK"""

    def observe(event):
        shop.log.append(event)
        if isinstance(event, PassBegan):
            raise KeyboardInterrupt

    await start(shop.store, "order/1")
    with pytest.raises(KeyboardInterrupt):
        await Worker(shop.store, observer=observe).run([order])
    assert set(endings(shop.log)) == {"handed back"}


async def test_no_pass_begins_after_a_store_has_swallowed_the_cancellation(shop, policy):
    """RUN-WORK-DRAIN"""
    begin, load = shop.store.begin, shop.store.checkpointer.load

    async def begin_without_records(*arguments, **options):
        return [Turn(one.holder, one.delivery, None) for one in await begin(*arguments, **options)]

    async def load_through_a_shutdown(*arguments, **options):
        settling.cancel()
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        loading.stop()
        return await load(*arguments, **options)

    functions = [order]
    await start(shop.store, "order/1")
    await shop.settle(functions, cache=policy)
    await signal(shop.store, "order/1", "paid", True)
    shop.store.begin = begin_without_records
    loading = mock.patch.object(shop.store.checkpointer, "load", load_through_a_shutdown)
    loading.start()
    settling = asyncio.create_task(shop.settle(functions, cache=policy))
    await asyncio.wait([settling])
    assert await shop.result("order/1") is None
    await shop.settle(functions, cache=policy)
    assert await shop.result("order/1") == Finished(True)


async def test_a_poll_that_a_shutdown_turns_into_an_error_is_no_outage(shop):
    async def begin(*_, **__):
        worker.drain()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            raise ConnectionError from None

    shop.store.begin = begin
    worker = Worker(shop.store, observer=shop.log.append)
    await worker.run([order])
    assert not any(isinstance(event, StoreLost) for event in shop.log)


async def test_a_worker_raises_and_logs_only_the_first_of_its_errors(shop, caplog):
    async def begin(*_, **__):
        worker._loop.fail(OSError("first"))
        worker._loop.fail(OSError("second"))
        return []

    shop.store.begin = begin
    worker = Worker(shop.store)
    with pytest.raises(OSError, match="first"):
        await worker.run([order])
    assert caplog.messages == ["the worker ends: OSError: first"]


async def test_a_step_boundary_does_not_cut_off_a_step_that_the_shutdown_spares(shop):
    """RUN-WORK-DRAIN"""

    async def charge() -> int:
        (turn,) = worker._loop._turns
        worker._loop.shut_down(Stage.HANDING_BACK)
        for _ in range(20):
            await asyncio.sleep(0)
            turn._stop_at_boundary()
        assert turn.task.cancelling() <= 1
        return 1

    async def pay(run):
        return await run.step("charge", charge, at_most_once=True)

    await start(shop.store, "pay/1")
    worker = Worker(shop.store)
    await worker.run([pay])
    await shop.settle([pay])
    assert await shop.result("pay/1") == Finished(1)


async def test_a_renewal_that_raises_fenced_ends_the_pass(shop):
    """RUN-WORK: as one that returns `None` does."""

    async def hang() -> None:
        shop.clock.advance(30 * SECOND)
        await asyncio.Event().wait()

    await start(shop.store, "job/1")
    with mock.patch.object(shop.store, "renew", side_effect=Fenced("job/1", 1)):
        await shop.settle({"job": lambda run: run.step("hang", hang)}, observer=shop.log.append)
    assert endings(shop.log) == ["lost"]


async def test_a_workflow_whose_pause_is_refused_does_not_stay_in_memory(shop):
    """RUN-CACHE"""
    has_left = asyncio.Event()

    async def waits(run):
        try:
            await order(run)
        finally:
            has_left.set()

    policy = WorkflowCache(min_records=0, defer_cleanup=True)
    await start(shop.store, "waits/1")
    async with caching_in_settle(policy), asyncio.timeout(60):
        with mock.patch.object(shop.store, "pause", side_effect=Fenced("waits/1", 1)):
            await shop.settle([waits], cache=policy)
        assert await has_left.wait()


@pytest.mark.parametrize(
    ("attempt", "lapses", "resumes"), [(1, 0, True), (2, 0, False), (1, 1, False)]
)
async def test_a_turn_that_overtakes_the_reply_to_a_pause_waits_for_the_cache(
    monkeypatch, attempt, lapses, resumes
):
    """RUN-CACHE: also if an earlier reply comes meanwhile. After a failure it replays."""
    monkeypatch.setattr("durable_flow.runtime.worker._cache.cache._PAUSING", 60)
    cache = Cache(SimpleNamespace(durable=None, monotonic=time.monotonic), WorkflowCache())
    active, turn = mock.AsyncMock(kept_size=1), mock.Mock()
    turn.configure_mock(**{"holder.workflow": "w/1"})
    turn.delivery = SimpleNamespace(attempt=attempt, lapses=lapses)
    with ExitStack() as earlier:
        earlier.enter_context(cache.pausing("w/1"))
        with cache.pausing("w/1"):
            earlier.close()
            taking = asyncio.create_task(cache.take(turn))
            await asyncio.sleep(0)
            cache.put("w/1", active)
    assert (await taking is not None, active.evict.called) == (resumes, not resumes)


async def test_serve_passes_on_a_cancellation_that_is_not_from_ctrl_c(tmp_path):
    """RUN-SERVE"""

    async def main():
        async with serve(f"sqlite:///{tmp_path}/a.db", order):
            serving.cancel()
            await asyncio.Event().wait()

    serving = asyncio.create_task(main())
    await asyncio.wait([serving])
    assert serving.cancelled()


async def test_a_forked_process_that_leaves_the_worker_keeps_its_own_handlers(monkeypatch):
    """RUN-WORK-FORK"""
    monkeypatch.setattr(_os_signals, "_handled", [])
    before = signals.getsignal(signals.SIGTERM)
    try:
        with _os_signals.call_on_signals(int, [signals.SIGTERM]):
            monkeypatch.setattr(_os_signals, "os", SimpleNamespace(getpid=lambda: 0))
            signals.signal(signals.SIGTERM, signals.SIG_IGN)
        assert signals.getsignal(signals.SIGTERM) is signals.SIG_IGN
    finally:
        signals.signal(signals.SIGTERM, before)


def test_signals_are_handled_on_a_system_without_fork(monkeypatch):
    monkeypatch.delattr(os, "register_at_fork", raising=False)
    assert runpy.run_path(_os_signals.__file__)["StopRequests"]().count(signals.SIGTERM)
