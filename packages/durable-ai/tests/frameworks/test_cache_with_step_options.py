"""A cached node that has step options, such as a limit."""

import asyncio
from datetime import timedelta
from typing import TypedDict

import pytest
from langgraph.cache.memory import InMemoryCache
from langgraph.graph import START, StateGraph
from langgraph.types import CachePolicy, Send, interrupt

from durable_ai._langgraph.cache import CachedSteps
from durable_ai.langgraph import questions, run_graph
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Failed, Finished, Retry
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, answer, cancel, result, start

pytestmark = pytest.mark.slow

HOUR = timedelta(hours=1)
HOURLY = Limit("prices", per_hour=1)


class Quote(TypedDict, total=False):
    items: list[str]


class RemoteCache(InMemoryCache):
    """Takes a moment for each read, and first meets its `troubles`."""

    def __init__(self):
        super().__init__()
        self.troubles = []

    async def aget(self, keys):
        async with asyncio.timeout(600):
            await asyncio.to_thread(int)
        if self.troubles:
            await self.troubles.pop(0)()
        return await super().aget(keys)


async def hang():
    await asyncio.Future()


async def fail():
    raise ConnectionError("it is down")


class Shop:
    def __init__(self, **options):
        self.clock, self.cache = ManualClock(), RemoteCache()
        self.store = MemoryDurable(clock=self.clock)
        self.asked, self.troubles = [], []

        async def look_up(item):
            self.asked.append(item)
            if self.troubles:
                await self.troubles.pop(0)()
            return {}

        builder = StateGraph(Quote)
        builder.add_node(look_up, cache_policy=CachePolicy(), metadata={"durable": options})
        builder.add_conditional_edges(
            START, lambda state: [Send("look_up", item) for item in state["items"]]
        )
        self.graph = builder.compile(name="quote", cache=self.cache)

        @workflow
        async def quote(run: Run, items: list[str]) -> None:
            await run_graph(self.graph, {"items": items})

        self.quote = quote

    async def run(self, number, *items, hours=0):
        await start(self.store, f"quote/{number}", list(items))
        worker = Worker(self.store, retry=Retry(attempts=1))
        await worker.settle(self.quote)
        for _ in range(hours):
            self.clock.advance(HOUR)
            await worker.settle(self.quote)
        return await result(self.store, f"quote/{number}")


async def test_a_hit_does_not_wait_for_the_limit(caplog):
    """RUN-NODE-CACHE"""
    shop = Shop(limit=HOURLY)
    assert [await shop.run(number, "lamp") for number in range(3)] == [Finished(None)] * 3
    assert shop.asked == ["lamp"]
    assert not caplog.messages


async def test_a_hit_leaves_the_limit_to_a_miss():
    """RUN-NODE-CACHE"""
    shop = Shop(limit=HOURLY)
    await shop.graph.ainvoke({"items": ["lamp"]})
    await shop.run(1, "lamp")
    assert await shop.run(2, "desk") == Finished(None)


async def test_one_error_of_the_cache_does_not_use_up_the_only_attempt():
    shop = Shop(at_most_once=True)
    shop.cache.troubles = [fail]
    assert await shop.run(1, "lamp") == Finished(None)
    assert shop.asked == ["lamp"]


async def test_twin_misses_beside_a_hit_stay_limited_and_quiet(caplog):
    shop, items = Shop(limit=HOURLY), ["desk", "lamp", "sofa"]
    await shop.graph.ainvoke({"items": ["lamp"]})
    assert await shop.run(1, *items) is None
    assert len(shop.asked) <= 2
    assert await shop.run(1, *items, hours=4) == Finished(None)
    assert sorted(shop.asked) == items
    assert not caplog.messages


async def test_twin_equal_items_under_a_limit_of_one_ask_once():
    shop = Shop(limit=Limit("prices", at_once=1))
    assert await shop.run(1, "lamp", "lamp", "lamp", hours=3) == Finished(None)
    assert shop.asked == ["lamp"]


async def test_twin_the_timeout_covers_the_cache():
    timeout = timedelta(seconds=0.05)
    shop = Shop(limit=HOURLY, timeout=timeout, retry=Retry(attempts=1))
    shop.cache.troubles = [hang]
    assert "TimeoutError" in (await shop.run(1, "lamp")).reason


async def test_twin_the_retry_covers_the_cache():
    shop = Shop(limit=Limit("prices", per_hour=99), retry=Retry(attempts=4))
    shop.cache.troubles = [fail] * 3
    assert await shop.run(1, "lamp", hours=3) == Finished(None)


async def test_twin_a_hit_does_not_hide_an_attempt_with_an_unknown_outcome():
    """RUN-NODE-CACHE"""
    shop = Shop(at_most_once=True)
    shop.troubles = [fail]
    await shop.run(1, "lamp")
    await shop.graph.ainvoke({"items": ["lamp"]})
    await shop.store.revive("quote/1")
    assert "OutcomeUnknown" in repr(await shop.run(1, "lamp", hours=1))


async def test_twin_an_answered_node_stays_limited_although_there_is_an_entry():
    async def ask():
        interrupt("Price?")

    shop = Shop(limit=HOURLY)
    shop.troubles = [ask]
    await shop.run(1, "lamp")
    await shop.graph.ainvoke({"items": ["lamp"]})
    (question,) = await questions(shop.store, "quote/1")
    await answer(shop.store, "quote/1", question.key, 5)
    assert await shop.run(1, "lamp") is None


async def test_twin_a_retried_node_stays_limited_although_there_is_an_entry():
    shop = Shop(limit=HOURLY, retry=Retry())
    shop.troubles = [fail]
    await shop.run(1, "lamp")
    await shop.graph.ainvoke({"items": ["lamp"]})
    shop.clock.advance(HOUR / 2)
    assert await shop.run(1, "lamp") is None


async def test_twin_a_cancel_ends_the_wait_for_the_limit_although_there_is_an_entry():
    shop = Shop(limit=HOURLY)
    await shop.run(1, "desk")
    await shop.run(2, "lamp")
    await shop.graph.ainvoke({"items": ["lamp"]})
    await cancel(shop.store, "quote/2")
    assert await shop.run(2, "lamp") == Failed("", cancelled=True)


@pytest.mark.parametrize(
    ("is_new", "noticer"),
    [
        (False, test_a_hit_leaves_the_limit_to_a_miss),
        (True, test_twin_a_retried_node_stays_limited_although_there_is_an_entry),
    ],
)
async def test_a_mutant_is_noticed(monkeypatch, is_new, noticer):
    monkeypatch.setattr(CachedSteps, "_is_new", lambda *_: is_new)
    with pytest.raises(AssertionError):
        await noticer()
