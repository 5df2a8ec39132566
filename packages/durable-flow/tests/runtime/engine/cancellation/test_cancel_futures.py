"""A future that only the workflow can resolve is like its events. Any other is waited for."""

import asyncio
import time
from weakref import WeakValueDictionary

import pytest
from combining import POLICIES, in_turn
from orders import ORDER, Orders

from durable_conformance.testing import replay
from durable_core import Cancelled, Failed, Finished
from durable_flow.runtime import Run, cancel, signal, start

AROUND = {
    "directly": lambda future: future,
    "gather": asyncio.gather,
    "wait": lambda future: asyncio.wait([future]),
    "shield": asyncio.shield,
}
WEAKLY_HELD = WeakValueDictionary()
HELD = []


@pytest.fixture
def shop(policy):
    return Orders(policy)


@pytest.mark.parametrize("is_cancelled", [False, True])
@in_turn(pytest.mark.parametrize("around", AROUND), POLICIES)
async def test_a_future_of_the_workflow_is_like_its_events(shop, around, is_cancelled, caplog):
    """RUN-SUSPEND-OUTSIDE, RUN-CANCEL-BRANCHES: also if the cleanup takes a second pass."""

    async def order(run: Run):
        decision = asyncio.Future()

        async def listen():
            decision.set_result(await run.awaiting("confirmed", bool))

        listener = asyncio.create_task(listen())
        try:
            await AROUND[around](decision)
        except Cancelled:
            await shop.step(run, "release")
            await shop.step(run, "apologize")
            raise
        await listener
        return decision.result()

    async with asyncio.timeout(20):  # less than the lease, for which a pass would wait
        await start(shop.store, ORDER)
        assert await shop.work(order, hours=1) is None
        if is_cancelled:
            shop.outages["apologize"] = 1
            await cancel(shop.store, ORDER, "enough")
            assert await shop.work(order) == Failed("enough", cancelled=True)
            assert shop.done == ["release", "apologize"]
        else:
            await signal(shop.store, ORDER, "confirmed", True)
            assert await shop.work(order) == Finished(True)
        assert await replay(shop.store, ORDER, order)
    assert "outside the run" not in caplog.text


def by_callback(loop, future):
    loading = loop.run_in_executor(None, time.sleep, 0.02)
    loading.add_done_callback(lambda _: future.set_result(7))
    return loading


def by_thread(loop, future):
    def load():
        time.sleep(0.02)
        loop.call_soon_threadsafe(future.set_result, 7)

    return loop.run_in_executor(None, load)


def by_timer(loop, future):
    return loop.call_later(0.02, future.set_result, 7)


def by_registry(loop, future):
    HELD.append(future)
    return loop.call_later(0.02, lambda: HELD.pop().set_result(7))


def by_weak_registry(loop, future):
    WEAKLY_HELD["reply"] = future
    return loop.call_later(0.02, lambda: WEAKLY_HELD["reply"].set_result(7))


@in_turn(
    pytest.mark.parametrize(
        "resolve", [by_callback, by_thread, by_timer, by_registry, by_weak_registry]
    ),
    POLICIES,
)
async def test_a_future_that_others_resolve_is_waited_for(shop, resolve):
    """RUN-SUSPEND-OUTSIDE"""

    async def order(run: Run):
        never = asyncio.create_task(run.awaiting("never", bool))
        loaded = asyncio.Future()
        _source = resolve(asyncio.get_running_loop(), loaded)
        value = await loaded
        never.cancel()
        return value

    assert await shop.run(order) == Finished(7)
