"""After `cancel`, a replay keeps its path although the cache has got an entry meanwhile."""

import asyncio
from datetime import timedelta
from itertools import cycle
from typing import TypedDict

import pytest
from langgraph.cache.memory import InMemoryCache
from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.types import CachePolicy

from durable_ai._exact import METADATA
from durable_ai.langgraph import run_graph
from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_core import Cancelled, Retry, StepFailed
from durable_flow.runtime import Worker, cancel, result, revive, start

pytestmark = pytest.mark.slow

MINUTE = timedelta(minutes=1)
TIMEOUT = 10
UNMARKED_FAILURE = {
    "input": None,
    "quote/input": [["shop", "a"], ["branch:to:ask", None]],
    "failed:quote/1/ask": {"kind": "ConnectionError", "message": "no reply"},
}


class Quote(TypedDict):
    shop: str


def node(ask, cache, **options):
    builder = StateGraph(Quote).add_node(
        "ask", ask, cache_policy=CachePolicy(), metadata={"durable": options}
    )
    return builder.add_edge(START, "ask").compile(name="quote", cache=cache)


def subgraph(ask, cache):
    return node(node(ask, None), cache)


def node_of_subgraph(ask, cache):
    return node(node(ask, cache), None)


def task_of_function(ask, cache):
    @entrypoint(cache=cache)
    async def quote(state):
        return await task(cache_policy=CachePolicy())(ask)(state)

    return quote


def function(ask, cache):
    @entrypoint(cache=cache, cache_policy=CachePolicy())
    async def quote(state):
        return await task(ask)(state)

    return quote


SHAPES = [node, subgraph, node_of_subgraph, task_of_function, function]
TROUBLES = ["error", "slow node", "cache error", "slow cache"]


class Shop:
    """Its `trouble` is one of "error", "slow node", "cache error" and "slow cache"."""

    def __init__(self, shape, trouble=None, **options):
        self.store = MemoryDurable(clock=ManualClock())
        self.trouble = trouble
        self.timeout = TIMEOUT if trouble and "slow" in trouble else None
        self.done = []
        meet = self.meet

        async def ask(state):
            await meet("error", "slow node")
            return state

        class Remote(InMemoryCache):
            async def aget(self, keys):
                if keys:
                    await meet("cache error", "slow cache")
                return await super().aget(keys)

        self.graph = shape(ask, Remote(), **options)

    async def meet(self, error, delay):
        if self.trouble == error:
            raise ConnectionError("no reply")
        if self.trouble == delay:
            loop = asyncio.get_running_loop()
            time = loop.time
            loop.time = lambda: time() + TIMEOUT  # so the timer fires here, also on a busy machine
            await asyncio.Future()

    async def note(self, what: str) -> None:
        self.done.append(what)

    async def order(self, run):
        how = "automatic"
        try:
            async with asyncio.timeout(self.timeout):
                await run_graph(self.graph, {"shop": "a"})
        except StepFailed, OSError:
            how = "by hand"
        await run.step(how, self.note, how)
        try:
            await run.awaiting("delivered", bool)
        except Cancelled:
            await run.step("release", self.note, f"release {how}")
            raise

    async def settle(self):
        await Worker(self.store).settle({"order": self.order})

    async def load(self, history):
        holder = await self.store.checkpointer.claim("order/1", MINUTE, MINUTE)
        for key, value in history.items():
            await self.store.checkpointer.record(holder, key, value)
        await self.store.checkpointer.release(holder)
        await self.store.scheduler.make_due("order/1")

    async def fill_cache_and_cancel(self):
        self.trouble = None
        await self.graph.ainvoke({"shop": "a"})
        await cancel(self.store, "order/1")
        await self.settle()
        assert (await result(self.store, "order/1")).cancelled

    async def assert_fallback_is_released(self):
        await start(self.store, "order/1")
        await self.settle()
        await self.fill_cache_and_cancel()
        assert self.done == ["by hand", "release by hand"]


@pytest.mark.parametrize(("shape", "trouble"), list(zip(SHAPES, cycle(TROUBLES))))
async def test_the_fallback_is_released(shape, trouble):
    await Shop(shape, trouble).assert_fallback_is_released()


@pytest.mark.parametrize(
    "options",
    [
        {"failures": (ConnectionError,)},
        {"retry": Retry(attempts=1)},
        {"failures": (ConnectionError,), "at_most_once": True},
        {"failures": (ConnectionError,), "at_most_once": True, "timeout": MINUTE},
    ],
)
async def test_the_fallback_of_a_recorded_failure_is_released(options):
    await Shop(node, "error", **options).assert_fallback_is_released()


async def test_the_fallback_of_an_unmarked_history_is_released():
    shop = Shop(node, failures=(ConnectionError,))
    await shop.load(UNMARKED_FAILURE | {"by hand": None})
    await shop.fill_cache_and_cancel()
    assert shop.done == ["release by hand"]


@pytest.mark.parametrize(("shape", "trouble"), list(zip(SHAPES, cycle(reversed(TROUBLES)))))
async def test_a_fallback_beside_an_unread_result_is_released(shape, trouble):
    shop = Shop(shape, trouble)
    await start(shop.store, "order/1")
    await shop.store.checkpointer.supply("order/1", "rated", 5)
    await shop.settle()
    await shop.fill_cache_and_cancel()
    assert shop.done == ["by hand", "release by hand"]


@pytest.mark.parametrize("shape", SHAPES)
async def test_an_entry_does_not_take_a_cancel_past_a_graph_that_has_not_begun(shape):
    shop = Shop(shape)

    async def order(run):
        await run.step("charge", shop.note, "charge")
        try:
            await run.awaiting("packed", bool)
            await run_graph(shop.graph, {"shop": "a"})
        except Cancelled:
            await run.step("refund", shop.note, "refund")
            raise
        await run.awaiting("delivered", bool)

    shop.order = order
    await start(shop.store, "order/1")
    await shop.settle()
    for key in "delivered", "packed":
        await shop.store.checkpointer.supply("order/1", key, True)
    await shop.fill_cache_and_cancel()
    assert shop.done == ["charge", "refund"]


async def test_an_unmarked_history_that_got_past_a_failure_through_a_hit_is_refused():
    shop = Shop(node, failures=(ConnectionError,))
    await shop.load(UNMARKED_FAILURE | {"automatic": None})
    await shop.graph.ainvoke({"shop": "a"})
    await cancel(shop.store, "order/1")
    await shop.settle()
    assert "would miss 'automatic'" in (await result(shop.store, "order/1")).reason
    assert shop.done == []


@pytest.mark.parametrize("options", [{}, {"at_most_once": True}])
async def test_twin_an_unmarked_hit_is_recorded_after_a_forced_retry(options, caplog):
    shop = Shop(node, **options)
    await shop.graph.ainvoke({"shop": "a"})
    shop.trouble = "error"
    await shop.load(
        {"input": None, "quote/input": UNMARKED_FAILURE["quote/input"], "automatic": None}
    )
    await shop.settle()
    assert await revive(shop.store, "order/1", force=True)
    caplog.clear()
    await shop.settle()
    await shop.fill_cache_and_cancel()
    assert shop.done == ["release automatic"]
    assert not caplog.messages


@pytest.mark.parametrize("shape", SHAPES)
async def test_a_history_with_a_checkpoint_of_its_input_goes_on(shape):
    """A stored history may have this mark of recorded hits."""
    shop = Shop(shape, "error")
    await shop.load({"input": None, "life:checkpoint:1:input": [METADATA, "hits", "recorded"]})
    await shop.settle()
    await shop.fill_cache_and_cancel()
    assert shop.done == ["by hand", "release by hand"]


@pytest.mark.parametrize("shape", SHAPES)
async def test_twin_a_crash_test_sees_no_mark(shape):
    survived = await crash_everywhere(Shop(shape).order, {"delivered": True})
    assert survived.keys[-2:] == ("automatic", "delivered")


async def test_twin_a_crash_test_passes_with_an_early_hit():
    shop = Shop(node, at_most_once=True)
    await shop.graph.ainvoke({"shop": "a"})
    survived = await crash_everywhere(shop.order, {"delivered": True})
    assert "start:quote/1/ask" not in survived.keys
