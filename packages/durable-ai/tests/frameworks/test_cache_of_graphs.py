"""LangGraph's cache is still asked, and never changes a recorded result."""

from datetime import timedelta
from typing import TypedDict

import pytest
from langgraph.cache.memory import InMemoryCache
from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.types import CachePolicy, Send, interrupt

from durable_ai.langgraph import questions, run_graph
from durable_conformance.memory import MemoryDurable
from durable_core import Cancelled
from durable_flow.runtime import Run, Worker, answer, cancel, result, revive, start

pytestmark = pytest.mark.slow

MINUTE = timedelta(minutes=1)


class Quote(TypedDict, total=False):
    item: str
    price: int


def node(look_up, cache, policy):
    builder = StateGraph(Quote).add_node("look_up", look_up, cache_policy=policy)
    return builder.add_edge(START, "look_up").compile(name="quote", cache=cache)


def sent(look_up, cache, policy):
    builder = StateGraph(Quote).add_node(look_up, cache_policy=policy)
    builder.add_conditional_edges(START, lambda state: [Send("look_up", state)])
    return builder.compile(name="quote", cache=cache)


def subgraph(look_up, cache, policy):
    return node(node(look_up, None, None), cache, policy)


def node_of_subgraph(look_up, cache, policy):
    return node(node(look_up, cache, policy), None, None)


def task_of_function(look_up, cache, policy):
    @entrypoint(cache=cache)
    async def quote(state):
        return await task(cache_policy=policy)(look_up)(state)

    return quote


def task_of_node(look_up, cache, policy):
    async def outer(state):
        return await task(cache_policy=policy)(look_up)(state)

    return node(outer, cache, None)


def function(look_up, cache, policy):
    @entrypoint(cache=cache, cache_policy=policy)
    async def quote(state):
        return await task(look_up)(state)

    return quote


class Shop:
    def __init__(self, shape):
        self.store, self.cache = MemoryDurable(), InMemoryCache()
        self.shape, self.price, self.asks, self.done = shape, 5, False, []
        self.deploy(CachePolicy())

    def deploy(self, policy):
        async def look_up(state):
            return {"price": interrupt("Price?") if self.asks else self.price}

        self.graph = self.shape(look_up, self.cache, policy)

    async def do(self, *what) -> None:
        self.done.append(what)

    async def order(self, run: Run) -> int:
        price = (await run_graph(self.graph, {"item": "lamp"}))["price"]
        await run.step("offer", self.do, "offer", price)
        try:
            await run.awaiting("accepted", bool)
        except Cancelled:
            await run.step("withdraw", self.do, "withdraw", price)
            raise
        return price

    async def settle(self):
        await Worker(self.store).settle({"order": self.order})

    async def offer(self, number):
        await start(self.store, f"order/{number}")
        await self.settle()

    async def accept(self, number):
        await self.store.arrive(f"order/{number}", "accepted", True)
        await self.settle()
        return (await result(self.store, f"order/{number}")).value

    async def outside(self):
        return (await self.graph.ainvoke({"item": "lamp"}))["price"]


STEPS = [node, sent, subgraph, node_of_subgraph, task_of_function, function]


@pytest.fixture(params=[*STEPS, task_of_node])
def shop(request):
    return Shop(request.param)


async def test_a_record_wins_and_a_hit_is_recorded(shop, caplog):
    await shop.offer(1)
    shop.price = 500
    await shop.offer(2)
    shop.cache.clear()
    await shop.offer(3)
    assert [await shop.accept(number) for number in (1, 2, 3)] == [5, 5, 500]
    assert not caplog.messages


async def test_the_entries_are_shared_and_a_replay_renews_none(shop):
    await shop.offer(1)
    shop.price = 500
    assert await shop.outside() == 5
    shop.cache.clear()
    await shop.accept(1)
    assert await shop.outside() == 500
    shop.price = 700
    await shop.offer(2)
    assert await shop.accept(2) == 500


@pytest.mark.parametrize(("old", "new"), [(None, CachePolicy()), (CachePolicy(), None)])
async def test_a_deploy_may_change_the_policy(shop, old, new):
    shop.deploy(old)
    await shop.outside()
    await shop.offer(1)
    shop.deploy(new)
    shop.cache.clear()
    shop.price = 500
    await shop.outside()
    assert await shop.accept(1) == 5


@pytest.mark.parametrize("shop", STEPS, indirect=True)
async def test_an_answer_wins_over_the_entry_of_another_answer(shop):
    shop.asks = True
    await shop.offer(1)
    await shop.offer(2)
    for number in 1, 2:
        [question] = await questions(shop.store, f"order/{number}")
        await answer(shop.store, f"order/{number}", question.key, number)
        await shop.settle()
        assert await shop.accept(number) == number


async def load_unrecorded_hit(shop):
    history = {"input": None}
    if shop.shape in (node, subgraph):
        history["quote/input"] = [["item", "lamp"], ["branch:to:look_up", None]]
    holder = await shop.store.checkpointer.claim("order/1", MINUTE, MINUTE)
    for key, value in (history | {"offer": None}).items():
        await shop.store.checkpointer.record(holder, key, value)
    await shop.store.checkpointer.release(holder)
    await shop.outside()
    shop.price = 500


async def force(shop):
    """Such a hit looks like a node that a deploy has added, so the workflow is held."""
    await shop.store.scheduler.make_due("order/1")
    await shop.settle()
    assert await revive(shop.store, "order/1", force=True)
    await shop.settle()


with_unrecorded_hits = pytest.mark.parametrize(
    "shop", [node, subgraph, task_of_function, function], indirect=True
)


@with_unrecorded_hits
async def test_a_history_without_a_record_of_its_hit_keeps_its_price(shop):
    await load_unrecorded_hit(shop)
    await force(shop)
    assert await shop.accept(1) == 5


@with_unrecorded_hits
async def test_such_a_history_is_cancelled_at_its_price_once_it_has_run(shop):
    await load_unrecorded_hit(shop)
    await force(shop)
    await cancel(shop.store, "order/1")
    await shop.settle()
    assert shop.done == [("withdraw", 5)]


@with_unrecorded_hits
async def test_an_earlier_cancel_is_refused_until_the_missed_step_is_given_up(shop):
    await load_unrecorded_hit(shop)
    await cancel(shop.store, "order/1")
    await shop.settle()
    refused = await result(shop.store, "order/1")
    assert not refused.cancelled
    assert "order/1 --give-up offer" in refused.reason
    await cancel(shop.store, "order/1", give_up="offer")
    await shop.settle()
    assert (await result(shop.store, "order/1")).cancelled
