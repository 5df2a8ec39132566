"""A branch that waits at a lock, semaphore, queue or event which other workflows use too."""

import asyncio
import contextvars
import functools
import gc
from datetime import timedelta
from types import SimpleNamespace

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import one_pass
from durable_core import Blocked, Sleeping
from durable_flow.runtime import tell
from durable_flow.runtime._engine.suspension import outside
from durable_flow.runtime._introspection import heap
from probe import Effect

DAY = timedelta(days=1)
SHARED = {}


@pytest.fixture(autouse=True)
def walks(monkeypatch):
    """The walks of the heap that a test causes. What earlier ones have cost does not count."""
    made = []

    def noting(name, walk):
        def noted(*arguments):
            made.append(name)
            return walk(*arguments)

        return noted

    noting_gc = SimpleNamespace(
        get_referrers=noting("search", gc.get_referrers), collect=noting("collection", gc.collect)
    )
    monkeypatch.setattr(heap, "gc", noting_gc)
    for name, value in vars(heap.Heap()).items():
        monkeypatch.setattr(heap.HEAP, name, value)
    return made


async def taken(lock):
    await lock.acquire()
    return lock


# How to make one that blocks, how to wait at it, and how another workflow frees it.
KINDS = {
    "lock": (lambda: taken(asyncio.Lock()), asyncio.Lock.acquire, asyncio.Lock.release),
    "semaphore": (
        lambda: taken(asyncio.Semaphore(1)),
        asyncio.Semaphore.acquire,
        asyncio.Semaphore.release,
    ),
    "queue": (
        lambda: asyncio.sleep(0, asyncio.Queue()),
        asyncio.Queue.get,
        lambda queue: queue.put_nowait(1),
    ),
    "event": (lambda: asyncio.sleep(0, asyncio.Event()), asyncio.Event.wait, asyncio.Event.set),
}


def asking(wait, mail):
    async def ask(run):
        await wait()
        await run.step("mail", mail, returns=str)

    async def body(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(ask(run))
            group.create_task(run.awaiting("approved", bool))

    return body


@pytest.mark.parametrize("kind", KINDS)
async def test_a_branch_at_a_shared_primitive_is_waited_for(probe, kind):
    """RUN-SUSPEND-SHARED: however the body comes by it."""
    make, wait, free = KINDS[kind]
    services, mail = SimpleNamespace(primitive=await make()), Effect("sent")
    get = functools.cache(lambda: services)
    asyncio.get_running_loop().call_later(0.02, lambda: free(services.primitive))
    assert await probe.advance(asking(lambda: wait(get().primitive), mail)) == Blocked(
        ("approved",), ()
    )
    assert mail.runs == 1


@pytest.mark.slow
async def test_a_pass_that_gives_up_waiting_says_so_and_comes_back(probe, caplog):
    """RUN-SUSPEND-SHARED: nothing else would wake the workflow."""
    event, mail, window = asyncio.Event(), Effect("sent"), timedelta(seconds=0.05)
    outcome = await probe.advance(asking(event.wait, mail), alive=window)
    assert isinstance(outcome, Sleeping)
    assert outcome.due == probe.clock.now() + window
    assert "test_shared_primitives.py" in caplog.text
    event.set()
    await probe.advance(asking(event.wait, mail))
    assert mail.runs == 1


async def test_a_shared_lock_that_another_branch_holds_is_not_waited_for(probe, caplog):
    """RUN-SUSPEND-SHARED: only that branch can release it."""
    lock = asyncio.Lock()

    async def locked(run, key):
        async with lock:
            await run.awaiting(key, str)

    async def body(run):
        await asyncio.gather(locked(run, "a"), locked(run, "b"))

    async with asyncio.timeout(30):
        assert await probe.advance(body) == Blocked(("a",), ())
    assert not caplog.records


async def test_a_queue_that_a_step_was_given_is_still_the_bodys_own(probe, caplog):
    """RUN-SUSPEND-SHARED: the run keeps the arguments of its steps."""

    async def fill(holder) -> None:
        holder.queue.put_nowait(1)

    async def body(run):
        holder = SimpleNamespace(queue=asyncio.Queue())

        async def drain():
            while True:
                await holder.queue.get()

        async with asyncio.TaskGroup() as group:
            group.create_task(drain())
            await run.step("fill", fill, holder)
            await run.awaiting("a", str)

    async with asyncio.timeout(30):
        assert await probe.advance(body) == Blocked(("a",), ())
    assert not caplog.records


async def test_a_branch_that_a_returning_body_leaves_at_a_shared_primitive_is_logged(probe, caplog):
    """RUN-SUSPEND-SHARED: its step never runs."""
    event = asyncio.Event()

    async def body(run):
        probe.leave(event.wait())
        await run.step("a", Effect(1), returns=int)

    await probe.advance(body)
    assert "leaves a branch behind" in caplog.text
    event.set()


async def test_garbage_does_not_make_a_queue_shared(probe, caplog, monkeypatch):
    """RUN-SUSPEND-SHARED: the frames of an exception that was handled may refer to it until they
    are collected.
    """
    monkeypatch.setattr("durable_flow.runtime._introspection.heap._COLLECT_EVERY", 0)
    monkeypatch.setattr("durable_flow.runtime._introspection.heap._COLLECT", 0)

    async def body(run):
        queue = asyncio.Queue()
        cycle = [queue]
        cycle.append(cycle)
        del cycle
        await asking(queue.get, Effect("sent"))(run)

    async with asyncio.timeout(30):
        assert await probe.advance(body) == Blocked(("approved",), ())
    assert not caplog.records


SERVICES = contextvars.ContextVar("services")


async def test_copies_of_the_bodys_context_do_not_make_an_event_shared(probe, caplog):
    """RUN-SUSPEND-SHARED: agent frameworks keep their state in context variables, and every thread
    has a copy of those.
    """
    copies = []

    async def body(run):
        state = SimpleNamespace(event=asyncio.Event())
        token = SERVICES.set(state)
        copies.append(contextvars.copy_context())
        SERVICES.reset(token)
        await asking(lambda: state.event.wait(), Effect("sent"))(run)

    async with asyncio.timeout(30):
        assert await probe.advance(body) == Blocked(("approved",), ())
    assert not caplog.records


async def test_a_step_that_has_published_does_not_make_an_event_shared(caplog):
    """RUN-SUSPEND-SHARED: agent frameworks keep their events in the context of a step."""
    framework = contextvars.ContextVar("framework")

    async def body(run):
        event = asyncio.Event()

        async def stream() -> None:
            framework.set(SimpleNamespace(event=event))
            tell("a token")
            await asyncio.sleep(0.2)  # it is published meanwhile

        await run.step("stream", stream)
        async with asyncio.TaskGroup() as group:
            group.create_task(event.wait())
            group.create_task(run.awaiting("approved", bool))

    async with asyncio.timeout(30), MemoryDurable() as store:
        assert await one_pass(store, "w", body) == Blocked(("approved",), ())
    assert not caplog.records


async def test_an_event_in_the_workers_context_is_shared(probe):
    """RUN-SUSPEND-SHARED: although only contexts refer to it."""
    SERVICES.set(SimpleNamespace(event=asyncio.Event()))
    asyncio.get_running_loop().call_later(0.1, lambda: SERVICES.get().event.set())
    mail = Effect("sent")
    await probe.advance(asking(lambda: SERVICES.get().event.wait(), mail))
    assert mail.runs == 1


APPLICATION = SimpleNamespace(events={})
SHORT_LEASE = timedelta(seconds=0.1)  # so that a pass does all it can to be sure


async def test_an_event_of_a_module_needs_no_walk_of_the_heap(probe, walks, monkeypatch):
    """RUN-SUSPEND-HEAP"""
    monkeypatch.setitem(APPLICATION.events, "ready", asyncio.Event())
    body = asking(lambda: APPLICATION.events["ready"].wait(), Effect("sent"))
    assert isinstance(await probe.advance(body, alive=SHORT_LEASE), Sleeping)
    assert walks == []


@pytest.mark.slow
async def test_an_event_that_a_collection_has_left_shared_needs_no_more(probe, walks, monkeypatch):
    """RUN-SUSPEND-HEAP"""
    monkeypatch.setattr(heap, "_COLLECT_EVERY", 0)
    event = asyncio.Event()
    while "collection" not in walks:
        await probe.advance(asking(event.wait, Effect("sent")), alive=SHORT_LEASE)
    walks.clear()
    outcome = await probe.advance(asking(event.wait, Effect("sent")), alive=SHORT_LEASE)
    assert isinstance(outcome, Sleeping)
    assert walks == []


async def test_garbage_is_collected_in_time_however_long_the_last_walks_took(probe, caplog):
    """RUN-SUSPEND-HEAP: the verdict stays."""
    heap.HEAP._search_cost = heap.HEAP._collection_cost = 3600

    async def body(run):
        queue = asyncio.Queue()
        cycle = [queue]
        cycle.append(cycle)
        del cycle
        await asking(queue.get, Effect("sent"))(run)

    assert await probe.advance(body, alive=SHORT_LEASE) == Blocked(("approved",), ())
    assert not caplog.records


async def test_a_pass_collects_the_garbage_that_makes_its_queue_look_shared(probe, monkeypatch):
    """RUN-SUSPEND-HEAP: no automatic collection does that for the pass."""
    for delay in "_SEARCH", "_COLLECT", "_COLLECT_EVERY", "_WAIT_FACTOR":
        monkeypatch.setattr(heap, delay, 0)

    async def body(run):
        queue = asyncio.Queue()
        cycle = [queue]
        cycle.append(cycle)
        del cycle
        async with asyncio.TaskGroup() as group:
            group.create_task(queue.get())
            group.create_task(run.awaiting("approved", bool))

    gc.disable()
    try:
        assert await probe.advance(body) == Blocked(("approved",), ())
    finally:
        gc.enable()


async def test_a_pass_that_holds_a_slot_does_not_wait_a_lease_for_another(probe, monkeypatch):
    """RUN-SUSPEND-SHARED: its own branch keeps the only slot until an answer comes."""
    monkeypatch.setattr(outside, "_SLOT", 0)
    monkeypatch.setattr(heap, "_WAIT_FACTOR", 0)
    monkeypatch.setitem(SHARED, "slots", asyncio.Semaphore(1))

    async def ask(run, name):
        async with SHARED["slots"]:
            await run.awaiting(name, bool)

    async def body(run):
        await asyncio.gather(ask(run, "a"), ask(run, "b"))

    async with asyncio.timeout(60):
        assert isinstance(await probe.advance(body, budget=DAY, alive=DAY), Sleeping)
