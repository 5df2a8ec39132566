"""LangGraph on the event loop of a workflow."""

import asyncio
import time
from contextlib import suppress
from typing import TypedDict

import pytest
from langgraph.cache.memory import InMemoryCache
from langgraph.func import entrypoint, task
from langgraph.graph import END, START, StateGraph
from langgraph.types import CachePolicy, RetryPolicy, interrupt
from services import CANCELLED, HOUR, ID

from durable_ai.langgraph import questions, run_graph
from durable_core import Cancelled, Finished, answer, start, told
from durable_core.run.current import is_recorded

STATE = {"shop": "a"}


class Quote(TypedDict):
    shop: str


def graph_of(node, cache=None, name="quote", **options):
    builder = StateGraph(Quote).add_node("ask", node, **options)
    return builder.add_edge(START, "ask").compile(name=name, cache=cache)


@pytest.fixture
def ask(w):
    async def ask(state):
        await w.do("ask")
        return state

    return ask


async def test_the_cache_never_replaces_a_recorded_exception(w, ask):
    @entrypoint(cache=InMemoryCache())
    async def quote(state):
        return await task(cache_policy=CachePolicy())(ask)(state)

    async def main(run):
        how = "automatic"
        try:
            await run_graph(quote, STATE)
        except ConnectionError:
            how = "by hand"
        await w.step(run, how)
        try:
            await run.awaiting("delivered", bool)
        finally:
            await w.step(run, f"release {how}")

    await start(w.store, ID)
    await w.store.checkpointer.supply(ID, "rated", 5)  # so that the history gets no mark of hits
    await w.start(main, ask=1)
    await quote.ainvoke(STATE)
    await w.cancel()
    assert (await w.work(), w.done) == (CANCELLED, ["by hand", "ask", "release by hand"])


@pytest.mark.parametrize("refunds", [0, 1])
@pytest.mark.parametrize("moment", ["before", "before, noticed", "during the read"])
async def test_a_cancellation_at_an_early_read_refunds(w, ask, moment, refunds):
    class Remote(InMemoryCache):
        async def aget(self, keys):
            if keys:
                await w.do("read")
            return await super().aget(keys)

    options = {"cache_policy": CachePolicy(), "metadata": {"durable": {"at_most_once": True}}}
    graph = graph_of(ask, Remote(), **options)

    async def main(run):
        await w.step(run, "charge")
        try:
            await run_graph(graph, STATE)
            await run.awaiting("delivered", bool)
        except Cancelled:
            await w.step(run, "refund")
            await run.sleep("grace", HOUR / 2)
            await w.step(run, "mail")
            raise

    cancel = w.cancel if moment == "before" else w.cancel_noticeably
    w.during["read" if moment == "during the read" else "charge"] = cancel
    await w.start(main, refund=refunds)
    await graph.ainvoke(STATE)
    assert await w.work(3) == CANCELLED
    assert [one for one in w.done if one not in ("read", "ask")] == ["charge", "refund", "mail"]


async def test_a_node_that_is_tried_again_keeps_its_name(w):
    async def ask(state, writer):
        writer("asking")
        await w.do("ask")
        return state

    graph = graph_of(ask, retry_policy=RetryPolicy(initial_interval=0, jitter=False))

    async def main(run):
        await run_graph(graph, STATE)
        await run.sleep("pause", HOUR / 2)
        return is_recorded(run, "quote/1/ask")

    await w.start(main, ask=2)
    assert (await w.work(1), w.tried) == (Finished(True), ["ask"] * 3)
    names = [entry.step async for entry in told(w.store, ID)]
    assert names == ["quote/1/ask", "quote/1/ask, attempt 2", "quote/1/ask, attempt 3"]


async def test_a_race_of_graphs_keeps_its_winner_whatever_a_plain_callback_takes(w):
    delays = {"a": 0.02, "b": 0}

    def racer(name):
        def route(_state):  # LangGraph runs it in a thread, as a part of the step
            time.sleep(delays[name])
            return END

        builder = StateGraph(Quote).add_node("ask", lambda _: {"shop": name})
        return builder.add_edge(START, "ask").add_conditional_edges("ask", route).compile(name=name)

    async def main(run):
        tasks = [asyncio.create_task(run_graph(racer(name), STATE)) for name in delays]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        w.done.append([one.result()["shop"] for one in tasks if one in done])
        await asyncio.gather(*tasks)
        await run.sleep("pause", HOUR / 2)

    await w.start(main)
    delays.update(a=0, b=0.02)
    assert await w.work(1) == Finished(None)
    first, replayed = w.done
    assert first == replayed


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_plain_entrypoint_is_retried_and_waits_without_its_thread(
    w, ask, is_cancelled, monkeypatch
):
    monkeypatch.setattr("durable_core._kernel.driver.driver._LINGER", 0.05)

    @entrypoint()
    def quote(state):
        asked = task(ask)(state).result()
        return asked if interrupt("accept?") else None

    async def main(run):
        return await run_graph(quote, STATE)

    assert await w.start(main, ask=1) is None
    await w.work(1)
    [question] = await questions(w.store, ID)
    await (w.cancel() if is_cancelled else answer(w.store, ID, question.key, True))
    assert await w.work() == (CANCELLED if is_cancelled else Finished(STATE))
    assert w.tried == ["ask", "ask"]


async def test_a_plain_entrypoint_in_a_cleanup_runs_its_tasks(w, ask):
    @entrypoint()
    def quote(state):
        return task(ask)(state).result()

    async def main(run):
        try:
            await run.sleep("pause", HOUR)
        finally:
            await run_graph(quote, STATE)

    await w.start(main)
    await w.cancel()
    assert (await w.work(), w.done) == (CANCELLED, ["ask"])


async def test_the_timeout_of_a_node_fires_in_each_replay(w):
    async def hang(_state):
        w.tried.append("ask")
        await asyncio.Event().wait()

    graph = graph_of(hang, timeout=0.01)

    async def main(run):
        with suppress(Exception):
            return await run_graph(graph, STATE)
        await w.step(run, "by hand")
        await run.sleep("pause", HOUR / 2)

    await w.start(main)
    assert (await w.work(1), w.tried) == (Finished(None), ["ask", "by hand"])
