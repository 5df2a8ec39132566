"""What a workflow with many concurrent calls costs, in Python calls of the runtime."""

import asyncio

import pytest
from cached_workflows import W, caching
from counting import counting_calls

from durable_core import Finished
from durable_flow import Saga
from durable_flow.runtime import WorkflowCache, cancel, result
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._introspection import sharing
from durable_flow.runtime._introspection.futures import callback_names

FEW, MANY = 10, 60
SLOTS = 4


async def release() -> None:
    pass


async def gathered(run, call, count):
    await asyncio.gather(*map(call, range(count)))


async def as_completed(run, call, count):
    for ended in asyncio.as_completed([asyncio.create_task(call(one)) for one in range(count)]):
        await ended


async def in_branches(run, call, count):
    async def in_task(number):
        await asyncio.create_task(call(number))

    await gathered(run, in_task, count)


async def in_a_saga(run, call, count):
    async with Saga(run) as saga:
        saga.undo("release", release)
        await gathered(run, call, count)


async def in_many_sagas(run, call, count):
    async def in_own_saga(number):
        async with Saga(run) as saga:
            saga.undo(f"release {number}", release)
            await call(number)

    await gathered(run, in_own_saga, count)


async def before_a_cleanup(run, call, count):
    try:
        await gathered(run, call, count)
    finally:
        await run.step("release", release)


async def behind_a_semaphore(run, call, count):
    slots = asyncio.Semaphore(SLOTS)

    async def in_slot(number):
        async with slots:
            await call(number)

    await gathered(run, in_slot, count)


async def shielded(run, call, count):
    await asyncio.gather(*(asyncio.shield(call(number)) for number in range(count)))


each_way = pytest.mark.parametrize(
    "way",
    [
        gathered,
        as_completed,
        in_branches,
        in_a_saga,
        in_many_sagas,
        before_a_cleanup,
        behind_a_semaphore,
        shielded,
    ],
)


def with_children(way, count):
    async def body(run):
        if run.workflow != W:
            return await run.awaiting("go", int)
        return await way(run, lambda one: run.child(f"c{one}", f"w/c{one}", returns=int), count)

    return body


def with_signals(way, count):
    return lambda run: way(run, lambda one: run.awaiting(f"s{one}", int), count)


async def cost_of_wakeup(way, count):
    """Takes the least of three, because the worker also polls by real time."""
    costs = []
    async with caching(with_children(way, count)) as world:
        await world.answer("go", workflow="w/c0")
        for number in 1, 2, 3:
            with counting_calls() as calls:
                await world.answer("go", workflow=f"w/c{number}")
            costs.append(calls)
        assert world.replays[W] == 1
    return costs[0] & costs[1] & costs[2]


@each_way
async def test_a_wakeup_costs_the_same_among_more_calls(way):
    """RUN-CACHE-COST"""
    added = await cost_of_wakeup(way, MANY) - await cost_of_wakeup(way, FEW)
    assert [name for name, count in added.items() if count >= MANY - FEW] == []


@each_way
async def test_a_cached_wide_workflow_finishes_without_a_replay(way):
    async with caching(with_signals(way, FEW)) as world:
        for number in range(FEW):
            await world.answer(f"s{number}")
        assert await result(world.store, W) == Finished(None)
        assert world.replays[W] == 1


@pytest.mark.parametrize("way", [gathered, behind_a_semaphore])
async def test_tasks_without_records_make_a_workflow_worth_caching(way):
    least = WorkflowCache().min_records
    async with caching(with_signals(way, least + 1), min_records=least) as world:
        await world.answer("s0")
        assert world.replays[W] == 1


async def test_a_semaphore_is_found_to_be_the_workflows_own_however_many_wait(monkeypatch):
    monkeypatch.setattr(sharing, "_MOST_OBJECTS", 10 * MANY)
    async with caching(with_signals(behind_a_semaphore, MANY)) as world:
        await world.answer("s0")
        assert world.replays[W] == 1


async def test_a_saga_with_an_end_of_its_own_is_not_cached():
    """RUN-CACHE-SAME"""
    ends = []

    class Logged(Saga):
        async def __aexit__(self, *ending):
            ends.append(ending)
            await super().__aexit__(*ending)

    async def body(run):
        async with Logged(run):
            await run.awaiting("go", int)

    async with caching(body):
        assert len(ends) == 1


async def test_a_suspension_leaves_one_callback_on_a_gather():
    callbacks = []

    async def body(run):
        waits = asyncio.gather(*(run.awaiting(f"s{number}", int) for number in range(FEW)))
        try:
            await run.awaiting("go", int)
        finally:
            callbacks.extend(callback_names(waits))

    async with caching(body):
        assert callbacks == ["_retrieve_suspension"]


async def costs_of_cancellation(body, monkeypatch):
    """Counts the calls of each function, and the keys that `Records.after` goes through."""

    def after(records, key, real=Records.after):
        calls["keys"] += len(records)
        return real(records, key)

    async with caching(body) as world:
        await cancel(world.store, W)
        with monkeypatch.context() as patch, counting_calls() as calls:
            patch.setattr(Records, "after", after)
            await world.work()
    assert calls["Gate.wait"] or calls["Shields.take_survey"]
    return calls


@pytest.mark.slow
@pytest.mark.parametrize(
    ("calling", "way"),
    [(with_children, gathered), (with_children, shielded), (with_signals, in_many_sagas)],
)
async def test_a_cancellation_costs_the_same_for_each_call(calling, way, monkeypatch):
    narrow, wide = 6, 30
    few = await costs_of_cancellation(calling(way, narrow), monkeypatch)
    many = await costs_of_cancellation(calling(way, wide), monkeypatch)
    frequent = [name for name, count in many.items() if count > wide**2 / 4]
    assert [name for name in frequent if many[name] / wide > 2.5 * few[name] / narrow] == []
