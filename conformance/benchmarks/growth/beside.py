"""The shapes of the growth benchmark in which the same work runs beside N unrelated things."""

import asyncio
from contextlib import AsyncExitStack
from datetime import timedelta

import durable_core
from conformance.benchmarks.growth.bench import Bench, call_for_each
from conformance.benchmarks.growth.shapes import quick, same, shape, text
from durable_flow.runtime import (
    Run,
    Worker,
    WorkflowCache,
    answer,
    ask,
    cancel,
    result,
    send,
    signal,
    start,
    status,
)

_WORKFLOWS = 30  # that are measured
_SETTLING = 1.0  # seconds after which a new worker only listens


async def branching(run: Run) -> None:
    await asyncio.gather(run.step("stock", same, 1), run.step("price", same, 2))
    async with asyncio.TaskGroup() as group:
        group.create_task(run.awaiting("paid", bool))
        group.create_task(run.awaiting("approved", bool))


async def branch_beside(bench: Bench, waiting: int) -> None:
    """Measures workflows that branch and wait, when so many others are cached already."""
    cache = WorkflowCache(min_records=0, max_workflows=waiting + _WORKFLOWS)
    async with Worker(bench.store, cache=cache).running([branching]):
        await bench.start(branching, waiting)
        await bench.until("pause", waiting)
        with bench.measuring():
            for number in range(waiting, waiting + _WORKFLOWS):
                await start(bench.store, bench.id(branching, number))
                await bench.until("pause", number + 1)


@shape(1000, is_beside=True)
async def beside_tasks(bench: Bench, n: int) -> None:
    """Workflows with a `gather` and a `TaskGroup`, beside N idle tasks of the application."""
    ended = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        for _ in range(n):
            group.create_task(ended.wait())
        await asyncio.sleep(0)  # in which they begin
        await branch_beside(bench, 0)
        ended.set()


@shape(50, is_beside=True)
async def beside_children(bench: Bench, n: int) -> None:
    """Children one after the other, of a parent whose first N children have ended."""
    count = n + _WORKFLOWS + 1  # the last one keeps the parent's end out of the measurement

    async def parent(run: Run) -> object:
        for number in range(count):
            await run.child(f"child {number}", bench.id(quick, number), number, returns=int)
        return count

    async with bench.working(parent, quick):
        await bench.start(parent)
        await bench.until("finish", n)
        with bench.measuring():
            await bench.until("finish", n + _WORKFLOWS)
        await bench.expect(parent, count)


@shape(100, is_beside=True)
async def beside_cached(bench: Bench, n: int) -> None:
    """The same, beside N cached workflows."""
    await branch_beside(bench, n)


@shape(100, is_beside=True)
async def beside_history(bench: Bench, n: int) -> None:
    """Each call of a client, for a cached workflow with N results of 10 kB."""

    async def body(run: Run) -> None:
        await run.each("page", text, [10_000] * n)
        await run.awaiting("fetched", bool)
        await run.awaiting("reviewed", bool)
        (request,) = await run.receive("request", int, after=None, limit=1)
        await run.reply(request, 1)
        await run.awaiting("never", bool)

    store, workflow = bench.store, bench.id(body)
    async with Worker(store, cache=WorkflowCache(min_records=0)).running([body]):
        await bench.start(body)
        await bench.until("pause", 1)
        await answer(store, workflow, "fetched", True)  # a turn reads what the last one has written
        await bench.until("pause", 2)
        with bench.measuring():
            await answer(store, workflow, "reviewed", True)
            await ask(store, workflow, 1)
            for number in range(_WORKFLOWS):
                await status(store, workflow)
                await send(store, workflow, number)
    with bench.measuring():  # a worker would replay the workflow for these
        await call_for_each(lambda number: signal(store, workflow, f"{number}", 1), _WORKFLOWS)
        await cancel(store, workflow)


async def run_beside_workers(bench: Bench, n: int, queue: str) -> None:
    async with AsyncExitStack() as exits:
        await exits.enter_async_context(bench.working(quick))
        for _ in range(n):
            store = await exits.enter_async_context(durable_core.open(bench.url, queue=queue))
            await exits.enter_async_context(Worker(store).running([quick]))
        await asyncio.sleep(_SETTLING)
        with bench.measuring():
            for number in range(_WORKFLOWS):
                await start(bench.store, bench.id(quick, number), number)
                await result(bench.store, bench.id(quick, number), wait=timedelta(minutes=1))


@shape(1, is_beside=True)
async def beside_workers(bench: Bench, n: int) -> None:
    """Workflows one by one, beside N more idle workers of their queue."""
    await run_beside_workers(bench, n, bench.tag)


@shape(1, is_beside=True)
async def beside_queue(bench: Bench, n: int) -> None:
    """The same, beside N idle workers of another queue."""
    await run_beside_workers(bench, n, f"{bench.tag}-other")
