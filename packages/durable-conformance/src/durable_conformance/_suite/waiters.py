"""Each method that takes `wait` has 200 callers at once."""

from __future__ import annotations

import asyncio
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import TypeVar

from durable_conformance._suite._common import for_each, require, started
from durable_conformance._suite._edges import exactly, turns_of
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import Broken, answers, same, told
from durable_core.contract import Durable, Finished, Turn
from durable_core.keys import INPUT

T = TypeVar("T")

_CALLERS = 200
_TIMES = 6  # as long may a call take, since all callers may poll through one connection


@asynccontextmanager
async def _waiting(
    bench: Bench, method: str, calls: Sequence[Callable[[], Awaitable[T | None]]]
) -> AsyncGenerator[list[asyncio.Task[T]]]:
    """Has each call wait until it finds something. Meanwhile the same instance must work."""

    async def wait(call: Callable[[], Awaitable[T | None]]) -> T:
        try:
            while (found := await call()) is None:  # a wait may end early
                await sleep(0.05)
        except Exception as raised:
            raise Broken(f"{_CALLERS} calls of {method} wait", told(raised)) from raised
        return found

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(wait(call)) for call in calls]
        await bench.elapse(bench.window)
        workflow, beside = bench.workflow(), f"beside {_CALLERS} calls of {method}"
        await answers(bench.checkpointer.supply(workflow, "k", 1), f"supply {beside}", times=_TIMES)
        await answers(bench.checkpointer.load(workflow), f"load {beside}", times=_TIMES)
        yield tasks


async def _each_sees_its_event(
    bench: Bench,
    method: str,
    wait: Callable[[str], Awaitable[object]],
    wake: Callable[[Durable[object], Turn], Awaitable[object]],
) -> None:
    """`wake` writes the workflow's id, which `wait` returns. Some callers share a workflow."""
    workflows = await for_each(range(_CALLERS - 10), lambda _: started(bench))
    turns = {turn.holder.workflow: turn for turn in await turns_of(bench, workflows)}
    awaited = [*[workflows[0]] * 10, *workflows]
    worker = await bench.open()
    async with _waiting(bench, method, [partial(wait, one) for one in awaited]) as tasks:

        async def check(woken: Sequence[str]) -> None:
            await for_each(woken, lambda workflow: wake(worker, turns[workflow]))
            what = f"one of {_CALLERS} calls of {method}, after its event"
            for task, workflow in zip(tasks, awaited, strict=True):
                if workflow in woken:
                    same(await answers(task, what, times=_TIMES), workflow, what)

        # The last caller comes first, since a store may have left it to queue behind the others.
        await check(workflows[-1:])
        await check(workflows[:-1])


@shows("ANY-WAITERS", real=True)
async def many_watch_for_results(bench: Bench) -> None:
    """Each `watch` returns when its workflow finishes."""
    store = bench.durable

    async def wait(workflow: str) -> object:
        await store.watch(workflow, LONG)
        result = await store.result(workflow)
        return result.value if isinstance(result, Finished) else None

    await _each_sees_its_event(
        bench, "watch", wait, lambda worker, turn: worker.finish(turn, turn.holder.workflow)
    )


@shows("ANY-WAITERS", real=True)
async def many_read_streams(bench: Bench) -> None:
    """Each `published` returns the entry of its own stream."""
    require(bench, "streams")
    streams = bench.streams

    async def wait(workflow: str) -> object:
        entries = await streams.published(workflow, wait=LONG)
        return entries[0].value if entries else None

    await _each_sees_its_event(
        bench,
        "published",
        wait,
        lambda _, turn: streams.publish(turn.holder, "step", [turn.holder.workflow]),
    )


@shows("ANY-WAITERS", real=True)
async def many_wait_for_work(bench: Bench) -> None:
    """Each `next_delivery` and each `begin` gets one of as many new workflows."""
    store, client = bench.durable, await bench.open()

    async def next_delivery() -> str | None:
        delivery = await store.scheduler.next_delivery(LONG)
        return delivery.workflow if delivery else None

    async def begin() -> str | None:
        turns = await store.begin(LONG, LONG)
        return turns[0].holder.workflow if turns else None

    for take in (next_delivery, begin):
        workflows = [bench.workflow() for _ in range(_CALLERS)]
        what = f"{_CALLERS} calls of {take.__name__}, with as many workflows due"
        async with _waiting(bench, take.__name__, [take] * _CALLERS) as tasks:
            await for_each(workflows, lambda one: client.arrive(one, INPUT, 1))
            while left := [task for task in tasks if not task.done()]:
                next_one = asyncio.wait(left, return_when=asyncio.FIRST_COMPLETED)
                await answers(next_one, f"each of {what}", times=_TIMES)
        exactly((task.result() for task in tasks), workflows, f"the workflows of {what}")
        await for_each(workflows, client.scheduler.cancel)
