"""A `@task` that a node or another task calls is a part of that step."""

import asyncio
from typing import TypedDict

import pytest
from langgraph.config import get_store
from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.runtime import get_runtime
from langgraph.store.memory import InMemoryStore
from langgraph.types import RetryPolicy, interrupt
from services import HOUR, Services, has_failed

from durable_ai.langgraph import run_graph
from durable_core import Finished


class State(TypedDict):
    value: object


def in_node(work, **options):
    async def node(_state):
        return {"value": await work()}

    return StateGraph(State).add_node(node).add_edge(START, "node").compile(name="g", **options)


def in_task(work, **options):
    @entrypoint(**options)
    async def g(_state):
        return {"value": await task(work)()}

    return g


@pytest.fixture
def w():
    return Services()


@pytest.fixture(params=[in_node, in_task])
def shape(request):
    return request.param


async def finish(w, graph, down=None, **options):
    async def main(run):
        state = await run_graph(graph, {"value": None}, **options)
        await run.sleep("pause", HOUR / 2)
        return state["value"]

    await w.start(main, **(down or {}))
    return await w.work(2)


async def test_it_runs_once_on_the_loop_of_the_worker(w, shape):
    loop = asyncio.get_running_loop()

    @task
    async def inner(name):
        await w.do(name)
        return asyncio.get_running_loop() is loop

    @task
    async def outer(name):
        return await inner(name)

    async def work():
        return await asyncio.gather(inner("a"), outer("b"))

    assert (await finish(w, shape(work)), sorted(w.done)) == (Finished([True, True]), ["a", "b"])


async def test_a_thread_blocks_on_its_result(w, shape):
    @task
    def double(number):
        return 2 * number

    async def work():
        return await asyncio.to_thread(lambda: double(4).result())

    assert await finish(w, shape(work)) == Finished(8)


async def test_it_has_its_retry_policy(w, shape):
    @task(retry_policy=RetryPolicy(initial_interval=0, jitter=False))
    async def fetch():
        return await w.do("fetch")

    async def work():
        await w.do("begin")
        return await fetch()

    assert await finish(w, shape(work), {"fetch": 2}) == Finished("fetch")
    assert w.tried == ["begin", "fetch", "fetch", "fetch"]


async def test_it_sees_the_context_and_the_store(w, shape):
    store = InMemoryStore()

    @task
    async def look():
        return [get_runtime().context, get_store() is store]

    async def work():
        return await look()

    assert await finish(w, shape(work, store=store), context="acme") == Finished(["acme", True])


async def test_the_step_waits_for_one_that_nothing_awaits(w, shape):
    async def work():
        task(w.do)("mail")

    assert (await finish(w, shape(work)), w.done) == (Finished(None), ["mail"])


async def test_a_step_that_fails_stops_its_tasks(w, shape):
    began = asyncio.Event()

    @task
    async def hang():
        began.set()
        try:
            await asyncio.Event().wait()
        finally:
            w.tried.append("stopped")

    async def work():
        began.clear()
        hanging = hang()
        await began.wait()
        await w.do("check")
        hanging.cancel()

    assert await finish(w, shape(work), {"check": 1}) == Finished(None)
    assert w.tried == ["check", "stopped"] * 2


async def test_its_interrupt_is_refused(w, shape):
    @task
    async def ask():
        return interrupt("may I?")

    async def work():
        return await ask()

    assert has_failed(await finish(w, shape(work)), "calls `interrupt`")
