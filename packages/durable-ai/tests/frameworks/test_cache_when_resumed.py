"""A node with `limit` or `at_most_once` reads its cache again if it resumes before it has begun."""

import asyncio
from contextlib import suppress
from typing import TypedDict

import pytest
from langgraph.cache.memory import InMemoryCache
from langgraph.graph import START, StateGraph
from langgraph.types import CachePolicy, Send
from timed_world import in_virtual_time, seconds, until

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_ai.langgraph import run_graph
from durable_conformance.testing import MemoryDurable, crash_everywhere, simulate
from durable_core import Cancelled, Finished, Retry
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, cancel, result, signal, start

pytestmark = pytest.mark.slow

PRICES = Limit("prices", per_minute=1)
PATIENCE = 70  # seconds: the wait for the limit ends after 60


class Quote(TypedDict):
    items: list[str]


class Cache(InMemoryCache):
    """Each read takes `delay` seconds."""

    delay = 0

    async def aget(self, keys):
        if keys and self.delay:
            await asyncio.sleep(self.delay)
        return await super().aget(keys)


async def send_each(state):
    return [Send("look_up", item) for item in state["items"]]


async def with_timeout(run, quote):
    try:
        await asyncio.wait_for(quote, PATIENCE)
    except TimeoutError:
        return False
    return True


async def with_wait(run, quote):
    in_time, _ = await asyncio.wait([quote], timeout=PATIENCE)
    return bool(in_time)


async def against(rival, quote):
    rival = asyncio.create_task(rival)
    await asyncio.wait([quote, rival], return_when=asyncio.FIRST_COMPLETED)
    is_in_time = quote.done()
    rival.cancel()
    quote.cancel()
    return is_in_time


def with_sleep(run, quote):
    return against(run.sleep("patience", seconds(PATIENCE)), quote)


RACES = [with_timeout, with_wait, with_sleep]


class Shop:
    def __init__(self, race=with_wait, items=("lamp",), **options):
        self.race, self.items = race, list(items)
        self.cache = Cache()
        self.asked, self.done = [], []

        async def look_up(item):
            self.asked.append(item)
            return {}

        metadata = {"durable": {"limit": PRICES, **options}}
        builder = StateGraph(Quote).add_node(look_up, cache_policy=CachePolicy(), metadata=metadata)
        builder.add_conditional_edges(START, send_each)
        self.graph = builder.compile(name="quote", cache=self.cache)

    async def note(self, what: str) -> None:
        self.done.append(what)

    async def other(self, run):
        await run_graph(self.graph, {"items": [run.workflow]})

    async def order(self, run):
        quote = asyncio.create_task(run_graph(self.graph, {"items": self.items}))
        try:
            how = "automatic" if await self.race(run, quote) else "by hand"
            await run.step(how, self.note, how)
            with suppress(asyncio.CancelledError):
                await quote
            await run.awaiting("paid", bool)
        except Cancelled:
            await run.step("release", self.note, "release")
            raise
        return how

    def working(self):
        self.store = MemoryDurable(clock=VirtualClock())
        worker = Worker(self.store, cache=None, grace=seconds(0))
        return worker.running({"order": self.order, "other": self.other})

    async def pay(self):
        """Has the order replayed, with a cache that is fast again."""
        await until(200)
        self.cache.delay = 0
        if await result(self.store, "order/1") is None:
            await signal(self.store, "order/1", "paid", True)
        return await result(self.store, "order/1", wait=seconds(600))

    async def run_after_crash(self, *, delay, fills):
        """The order has crashed just after its first read. The second one takes `delay`."""
        first = MemoryDurable()
        await start(first, "order/1")
        await Worker(first).settle(
            {"order": lambda run: run_graph(self.graph, {"items": ["lamp"]})}
        )
        history = await first.checkpointer.load("order/1")
        if not fills:
            self.cache.clear()
        self.asked.clear()
        self.cache.delay = delay
        async with self.working():
            for key in "input", "quote/input", "quote/1/look_up/0 (cached node)":
                if key in history:  # a node with a timeout has no step for its read
                    await self.store.checkpointer.supply("order/1", key, history[key])
            await self.store.scheduler.make_due("order/1")
            return await self.pay()

    async def run_after_wait(self, *, delay, fills, meanwhile=None):
        """The order waits for the limit. Its second read takes `delay`. Then it is replayed."""
        async with self.working():
            await start(self.store, "other/1")
            await until(1)
            await start(self.store, "order/1")
            await until(30)
            if fills:
                await self.graph.ainvoke({"items": ["lamp"]})
            self.asked.clear()
            self.cache.delay = delay
            await until(65)
            self.cache.delay = 0
            if meanwhile is not None:
                await meanwhile(self.store)
            return await self.pay()


@pytest.mark.parametrize(
    "options", [{}, {"limit": None, "at_most_once": True}, {"timeout": seconds(90)}]
)
@pytest.mark.parametrize(
    ("race", "fills"), [(with_timeout, True), (with_wait, False), (with_sleep, True)]
)
@in_virtual_time
async def test_a_graph_that_was_late_after_a_crash_stays_late(race, fills, options, caplog):
    """RUN-NODE-CACHE"""
    shop = Shop(race, **options)
    assert await shop.run_after_crash(delay=80, fills=fills) == Finished("by hand")
    assert shop.done == ["by hand"]
    assert not caplog.messages


@pytest.mark.parametrize("delay", [67.5, 69, 70.5])
@pytest.mark.parametrize("race", RACES)
@in_virtual_time
async def test_a_race_that_ends_while_a_hit_is_recorded_keeps_its_winner(
    race, delay, monkeypatch, caplog
):
    record = type(MemoryDurable().checkpointer).record

    async def record_slowly(*args, **options):
        await asyncio.sleep(2)
        return await record(*args, **options)

    shop = Shop(race)
    monkeypatch.setattr(type(MemoryDurable().checkpointer), "record", record_slowly)
    ended = await shop.run_after_crash(delay=delay, fills=True)
    assert [ended.value] == shop.done
    assert not caplog.messages


@pytest.mark.parametrize("race", RACES)
@in_virtual_time
async def test_twin_a_hit_after_a_crash_does_not_use_the_only_attempt(race):
    shop = Shop(race, limit=None, at_most_once=True)
    assert await shop.run_after_crash(delay=2, fills=True) == Finished("automatic")
    assert shop.done == ["automatic"]
    assert "start:quote/1/look_up/0" not in await shop.store.checkpointer.load("order/1")


@pytest.mark.parametrize("at_most_once", [False, True])
@pytest.mark.parametrize("fills", [False, True])
@pytest.mark.parametrize("race", RACES)
@in_virtual_time
async def test_a_graph_that_was_late_after_its_wait_stays_late(race, fills, at_most_once, caplog):
    """RUN-NODE-CACHE"""
    shop = Shop(race, at_most_once=at_most_once)
    assert await shop.run_after_wait(delay=20, fills=fills) == Finished("by hand")
    assert shop.done == ["by hand"]
    assert not caplog.messages


@pytest.mark.parametrize("fills", [False, True])
@pytest.mark.parametrize("race", RACES)
@in_virtual_time
async def test_twin_a_graph_that_was_in_time_stays_in_time(race, fills, caplog):
    shop = Shop(race)
    assert await shop.run_after_wait(delay=2, fills=fills) == Finished("automatic")
    assert shop.done == ["automatic"]
    assert shop.asked == ([] if fills else ["lamp"])
    assert not caplog.messages


@pytest.mark.parametrize("options", [{}, {"retry": Retry()}, {"failures": (Exception,)}])
@in_virtual_time
async def test_twin_an_entry_that_came_during_the_wait_leaves_the_limit_to_others(options, caplog):
    """RUN-NODE-CACHE"""

    async def ask_for_another(store):
        await start(store, "other/2")
        assert await result(store, "other/2", wait=seconds(2)) == Finished(None)

    shop = Shop(**options)
    assert await shop.run_after_wait(delay=0, fills=True, meanwhile=ask_for_another) == Finished(
        "automatic"
    )
    assert not caplog.messages


@pytest.mark.parametrize("items", [["lamp", "desk"], ["desk", "lamp"], ["lamp", "desk", "lamp"]])
@in_virtual_time
async def test_twin_such_an_entry_leaves_the_limit_to_another_node(items, caplog):
    shop = Shop(items=items)
    assert await shop.run_after_wait(delay=2, fills=True) == Finished("automatic")
    assert shop.asked == ["desk"]
    assert not caplog.messages


@pytest.mark.parametrize("fills", [False, True])
@in_virtual_time
async def test_twin_a_cancel_during_the_read_runs_the_cleanup(fills):
    async def plainly(run, quote):
        return await quote

    shop = Shop(plainly)
    ended = await shop.run_after_wait(
        delay=20, fills=fills, meanwhile=lambda store: cancel(store, "order/1")
    )
    assert ended.cancelled
    assert shop.done == ["release"]


@pytest.mark.slow
@pytest.mark.parametrize("is_filled", [False, True])
async def test_twin_a_crash_test_passes_with_a_limit_and_a_race(is_filled):
    shop = Shop(items=["lamp", "desk"], limit=Limit("prices", at_once=1))
    if is_filled:
        await shop.graph.ainvoke({"items": shop.items})
    await crash_everywhere(shop.order, {"paid": True}, ignore=[shop])


@pytest.mark.slow
async def test_twin_a_simulation_finds_no_fault():
    shop = Shop(items=["lamp", "lamp"], retry=Retry())

    @workflow
    async def order(run) -> None:
        await run_graph(shop.graph, {"items": shop.items})

    async def scenario(sim):
        shop.cache.clear()
        await order.start(sim.store, 1)
        assert await sim.run(until=order.id(1)) == Finished(None) or sim.cancelled

    await simulate(scenario, [order])


@pytest.mark.slow
@pytest.mark.parametrize("at_most_once", [False, True])
async def test_twin_a_crash_test_passes_with_hits_beside_each_other(at_most_once):
    shop = Shop(items=["lamp", "desk"], at_most_once=at_most_once)
    await shop.graph.ainvoke({"items": shop.items})

    async def order(run):
        await run_graph(shop.graph, {"items": shop.items})

    await crash_everywhere(order)
