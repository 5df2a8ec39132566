"""What a child costs its family, in requests to the store and in calls of core.

In virtual time no heartbeat or poll comes between the calls, however busy the machine is.
"""

import asyncio
import inspect
from collections import Counter
from contextvars import ContextVar

import pytest
from counting import counting_calls
from timed_world import in_virtual_time

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, answer, result, start

in_request = ContextVar("in_request", default=False)


async def quick(run):
    return await run.input(int)


async def parent(run):
    for number in range(await run.input(int)):
        await run.child(f"child {number}", f"quick/{number}", number, returns=int)
    return await run.awaiting("go", int)


BODIES = {"parent": parent, "quick": quick}


def count_requests(store):
    """Returns a counter of the calls of the store by method, without those that it makes itself."""
    requests = Counter()

    def counted(name, method):
        async def call(*arguments, **options):
            requests[name] += not in_request.get()
            token = in_request.set(True)
            try:
                return await method(*arguments, **options)
            finally:
                in_request.reset(token)

        return call

    for part in store, store.checkpointer:
        for name, _ in inspect.getmembers(type(part), inspect.iscoroutinefunction):
            if not name.startswith("_"):
                setattr(part, name, counted(name, getattr(part, name)))
    return requests


async def started_parent(children):
    store = MemoryDurable(clock=VirtualClock())
    await start(store, "parent/1", children)
    return store


async def requests_of_family(children):
    store = await started_parent(children)
    requests = count_requests(store)
    await Worker(store).settle(BODIES)
    del requests["begin"]  # it also counts the polls that find nothing
    return requests


async def calls_of_last_pass(children):
    """Counts the pass that replays all children, and returns."""
    store = await started_parent(children)
    await Worker(store).settle(BODIES)
    await answer(store, "parent/1", "go", 7)
    with counting_calls() as calls:
        await Worker(store).settle(BODIES)
    assert await result(store, "parent/1") == Finished(7)
    return calls


@in_virtual_time
async def test_one_more_child_takes_two_turns_and_eight_other_requests():
    assert await requests_of_family(4) - await requests_of_family(3) == {
        "record": 2,  # the parent notes the child before the start, and records it afterwards
        "supply": 1,  # who the parent is
        "load": 1,  # whether the id was free
        "arrive": 2,  # the input, and the report of the end
        "excerpt": 1,  # whether the parent is being deleted
        "renew": 1,  # only the holder of the claim reports the end
        "pause": 1,  # the end of the parent's turn
        "finish": 1,  # the end of the child's turn
    }


async def fan_out(run):
    numbers = range(await run.input(int))
    await asyncio.gather(
        *(run.child(f"{one}", f"quick/{one}", one, returns=int) for one in numbers)
    )


@in_virtual_time
async def test_children_that_start_together_share_a_read(monkeypatch):
    store = await started_parent(50)
    excerpt, reads = store.checkpointer.excerpt, []

    async def slow_excerpt(*arguments, **options):
        reads.append(arguments)
        await asyncio.sleep(0.01)
        return await excerpt(*arguments, **options)

    monkeypatch.setattr(store.checkpointer, "excerpt", slow_excerpt)
    await Worker(store).settle(BODIES | {"parent": fan_out})
    assert await result(store, "parent/1") == Finished(None)
    assert len(reads) == 2


@pytest.mark.parametrize("body", [parent, fan_out])
@in_virtual_time
async def test_a_store_without_excerpts_reads_little_for_each_child(body, monkeypatch):
    store = await started_parent(50)
    monkeypatch.delattr(type(store.checkpointer), "excerpt")
    load, sizes = store.checkpointer.load, []

    async def measured_load(workflow, **options):
        records = await load(workflow, **options)
        sizes.append(len(records) if workflow == "parent/1" else 0)
        return records

    monkeypatch.setattr(store.checkpointer, "load", measured_load)
    await Worker(store).settle(BODIES | {"parent": body})
    assert await result(store, "quick/49") == Finished(49)
    assert sum(sizes) < 10 * 50


@in_virtual_time
async def test_replaying_one_more_child_takes_few_calls():
    await calls_of_last_pass(1)  # for imports, and for what is cached per function and type
    added = await calls_of_last_pass(12) - await calls_of_last_pass(2)
    assert 0 < added.total() / 10 < 100  # about 77
    assert added["child_end_key"] == 10  # which decodes a record


@in_virtual_time
async def test_a_child_without_children_does_not_look_for_any_to_cancel():
    store = await started_parent(1)
    with counting_calls() as calls:
        await Worker(store).settle(BODIES)
    assert calls["report_end"]
    assert not calls["cancel_children_of"]
