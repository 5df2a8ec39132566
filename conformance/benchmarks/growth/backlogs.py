"""The shapes of the growth benchmark in which limits and the purge meet what has piled up."""

import asyncio
from datetime import timedelta

from redis.asyncio import Redis

from conformance.benchmarks.growth.bench import Bench, call_for_each
from conformance.benchmarks.growth.shapes import quick, same, shape
from durable_core.contract import Queues, Slot, WaitList
from durable_flow.limit import Limit
from durable_flow.runtime import Again, Run, Worker, delete, send, start, start_many

_WORKFLOWS = 30  # that are measured
_MINUTE = timedelta(minutes=1)
_HOUR = timedelta(hours=1)


@shape(300, is_beside=True)
async def beside_backlog(bench: Bench, n: int) -> None:
    """Workflows that wait for a limit, before a backlog of N that is a minute behind."""
    limit = Limit(bench.tag, at_once=2)
    has_ended = asyncio.Event()
    left = _WORKFLOWS

    async def body(run: Run) -> None:
        nonlocal left
        await run.step("limited", same, 1, limit=limit)
        left -= 1
        if not left:
            has_ended.set()

    for workflow, count in (body, _WORKFLOWS), (quick, n):
        inputs = {bench.id(workflow, number): number for number in range(count)}
        await start_many(bench.store, inputs, ahead=_MINUTE)
    async with Worker(bench.store, limit=4).running([body, quick]):
        with bench.measuring():
            await has_ended.wait()


@shape(1000, is_beside=True)
async def beside_rate(bench: Bench, n: int) -> None:
    """Steps under a rate limit, beside N slots of it that are taken."""
    store, most = bench.store, n + _WORKFLOWS
    assert isinstance(store, WaitList)
    holder = await store.checkpointer.claim(bench.tag, _HOUR, _HOUR)
    assert holder is not None

    async def take(step: int) -> None:
        slot = Slot(f"{bench.tag}, a minute", f"earlier {step}", most, _HOUR)
        await store.acquire(holder, [slot], _MINUTE)

    async def body(run: Run) -> object:
        limit = Limit(bench.tag, per_minute=most)
        return len(await run.each("limited", same, range(_WORKFLOWS), limit=limit))

    await call_for_each(take, n)
    with bench.measuring():
        await bench.run_alone(body, _WORKFLOWS)


@shape(300, is_beside=True)
async def beside_unread(bench: Bench, n: int) -> None:
    """Iterations that read one message and return `Again`, before N unread messages."""
    is_warm, has_ended = asyncio.Event(), asyncio.Event()

    async def body(run: Run) -> object:
        number = await run.input(int)
        if number == 2:  # the worker has loaded the messages twice, and keeps them from now on
            is_warm.set()
        if number == _WORKFLOWS:
            has_ended.set()
            return None
        await run.receive("next", int, after=None, limit=1)
        return Again(number + 1)

    await bench.start(body)
    await call_for_each(lambda number: send(bench.store, bench.id(body), number), n + _WORKFLOWS)
    async with bench.working(body):
        await is_warm.wait()
        with bench.measuring():
            await has_ended.wait()
    bench.measured["cpu"] = 0  # it includes SQLite, and each store renumbers the unread messages


async def commands_of_server(bench: Bench) -> int:
    """Returns how many commands Redis has run, or zero on another store."""
    if not bench.url.startswith("redis"):
        return 0
    async with Redis.from_url(bench.url) as client:  # pyright: ignore[reportUnknownMemberType]
        stats = await client.info("stats")  # pyright: ignore[reportUnknownMemberType]
        return int(stats["total_commands_processed"])


@shape(100, is_beside=True)
async def beside_names(bench: Bench, n: int) -> None:
    """The purge and the view of the queues, after N names of queues were used once."""

    async def use_name(number: int) -> None:
        await start(bench.store, bench.id(quick, number), number, queue=f"{bench.tag}-{number}")
        await delete(bench.store, bench.id(quick, number))

    assert isinstance(bench.store, Queues)
    await call_for_each(use_name, n)
    for rounds in 1, 2:  # the first forgets the names
        async with bench.working(quick):
            await bench.start(quick, _WORKFLOWS)
            await bench.until("finish", rounds * _WORKFLOWS)
        bench.measured.clear()
        before = await commands_of_server(bench)
        with bench.measuring():
            await bench.store.sweep(await bench.store.scheduler.now())
            await bench.store.queues()
        bench.measured["rows"] = await commands_of_server(bench) - before
