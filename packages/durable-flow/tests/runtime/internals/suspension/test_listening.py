"""A pass that cannot suspend, because a branch waits at a shared event, still hears the world."""

import asyncio
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from combining import in_turn

from durable_conformance.memory import MemoryDurable
from durable_core import Cancelled, Finished
from durable_flow.runtime import Worker, WorkflowCache, cancel, result, send, signal, start
from durable_flow.runtime._engine.listening import watch
from durable_flow.runtime._engine.listening.listening import Listening

W = "w/1"
NEVER_SET = {}


@pytest.fixture
def is_listening(monkeypatch):
    event = asyncio.Event()

    def listen(self, real=Listening.listen):
        event.set()
        real(self)

    monkeypatch.setattr(watch, "_POLL", 0.001)
    monkeypatch.setattr(Listening, "listen", listen)
    monkeypatch.setitem(NEVER_SET, "event", asyncio.Event())
    return event


@asynccontextmanager
async def working(work, cache=None):
    """Runs a workflow that does some work beside a branch at a shared event."""

    async def shared():
        await NEVER_SET["event"].wait()

    async def body(run):
        if run.workflow != W:
            return await run.awaiting("go", int)
        background = asyncio.create_task(shared())
        try:
            return await work(run)
        finally:
            background.cancel()

    store = MemoryDurable(lease=timedelta(minutes=10))
    await start(store, W)
    async with Worker(store, cache=cache).running(body):
        yield store


async def outcome_of(store):
    return await result(store, W, wait=timedelta(seconds=15))


async def received(run):
    return (await run.receive("go", int, after=None))[0].value


WAYS = {
    "signal": (lambda run: run.awaiting("go", int), lambda store: signal(store, W, "go", 7)),
    "answer": (lambda run: run.awaiting("go", int), lambda store: store.arrive(W, "go", 7)),
    "message": (received, lambda store: send(store, W, 7)),
    "child": (
        lambda run: run.child("child", "w/2", returns=int),
        lambda store: signal(store, "w/2", "go", 7),
    ),
}


@in_turn(
    pytest.mark.parametrize("cache", [None, WorkflowCache(min_records=0, defer_cleanup=True)]),
    pytest.mark.parametrize("way", WAYS),
)
async def test_what_is_sent_ends_its_wait(is_listening, way, cache):
    """RUN-SUSPEND-LISTEN"""
    wait, deliver = WAYS[way]
    async with working(wait, cache) as store:
        await is_listening.wait()
        await deliver(store)
        assert await outcome_of(store) == Finished(7)


async def test_of_two_answers_the_first_wins(is_listening):
    """RUN-SUSPEND-LISTEN, RUN-ORDER"""

    async def race(run):
        tasks = [asyncio.create_task(run.awaiting(key, str)) for key in "ab"]
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        pending.pop().cancel()
        return done.pop().result()

    async with working(race) as store:
        await is_listening.wait()
        for key in "ba":
            await store.checkpointer.supply(W, key, key)
        assert await outcome_of(store) == Finished("b")


async def test_a_cancellation_is_delivered(is_listening):
    """RUN-SUSPEND-LISTEN"""
    undone = []

    async def undo() -> None:
        undone.append(True)

    async def wait(run):
        try:
            await run.awaiting("go", int)
        except Cancelled:
            await run.step("undo", undo)
            raise

    async with working(wait) as store:
        await is_listening.wait()
        await cancel(store, W)
        assert await outcome_of(store) is not None
    assert undone == [True]
