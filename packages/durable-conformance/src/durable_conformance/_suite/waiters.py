"""Each method that takes `wait` has 200 callers at once."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

from durable_conformance._suite._common import begun, for_each, require, started
from durable_conformance._suite._edges import exactly, turns_of
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import Broken, NotApplicable, answers, same, told
from durable_core.contract import Durable, Finished, Turn, Watchable, Watcher, offers
from durable_core.keys import INPUT

_CALLERS = 200
_TIMES = 6  # a call may take this many times as long: all callers may share one connection


@asynccontextmanager
async def _waiting[T](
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

    turn = await begun(bench)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(wait(call)) for call in calls]
        await bench.elapse(bench.window)
        what = f"each call of a running turn, beside {_CALLERS} calls of {method}"
        await _run_turn(bench.durable, turn, what)
        yield tasks


async def _run_turn(store: Durable[object], turn: Turn, what: str) -> None:
    """Calls the store and both halves, since each may have a pool of its own."""
    workflow = turn.holder.workflow
    await answers(store.checkpointer.supply(workflow, "k", 1), what, times=_TIMES)
    await answers(store.checkpointer.load(workflow), what, times=_TIMES)
    delivery = await answers(store.scheduler.renew(turn.delivery), what, times=_TIMES)
    await answers(store.finish(replace(turn, delivery=delivery), 1), what, times=_TIMES)


async def _each_sees_its_event(
    bench: Bench,
    method: str,
    wait: Callable[[str], Awaitable[object]],
    wake: Callable[[Durable[object], Turn], Awaitable[object]],
) -> None:
    """Checks that each of many waiting callers gets its own workflow's event, sent by `wake`."""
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


async def _watch(watcher: Watcher, workflow: str) -> object:
    await watcher.watch(workflow, LONG)
    result = await watcher.result(workflow)
    return result.value if isinstance(result, Finished) else None


async def _finish(worker: Durable[object], turn: Turn) -> None:
    await worker.finish(turn, turn.holder.workflow)


@shows("ANY-WAITERS", real=True)
async def many_watch_for_results(bench: Bench) -> None:
    """Each `watch` returns when its workflow finishes."""
    await _each_sees_its_event(bench, "watch", partial(_watch, bench.durable), _finish)


@shows("ANY-WAITERS", real=True)
async def many_watch_through_watchers(bench: Bench) -> None:
    """The `watch` of each watcher from `watching` returns when its workflow finishes."""
    store = bench.durable
    if not offers(store, Watchable):
        raise NotApplicable("the store does not offer Watchable")
    watching = store.watching

    async def wait(workflow: str) -> object:
        with watching(workflow) as watcher:
            result = await watcher.result(workflow)
            return result.value if isinstance(result, Finished) else await _watch(watcher, workflow)

    await _each_sees_its_event(bench, "a watcher's watch", wait, _finish)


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
