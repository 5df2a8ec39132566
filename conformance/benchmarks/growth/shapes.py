"""The shapes of the growth benchmark: ordinary uses of the library, each with a size N."""

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import TypedDict, Unpack

from conformance.benchmarks.growth.bench import Bench, Body, call_for_each
from durable_core import Retry
from durable_flow.limit import Limit
from durable_flow.runtime import Again, Run, answer, send, signal, start, tell, told
from durable_flow.schedule import schedule

type Program = Callable[[Bench, int], Coroutine[object, object, None]]


@dataclass(frozen=True, slots=True)
class Shape:
    """A program, and its usual size. `is_beside` says that its work is the same at each size."""

    run: Program
    size: int
    is_beside: bool


SHAPES: dict[str, Shape] = {}


def shape(size: int, *, is_beside: bool = False) -> Callable[[Program], Program]:
    """Registers a shape under the name of its function."""

    def register(program: Program) -> Program:
        SHAPES[program.__name__] = Shape(program, size, is_beside)
        return program

    return register


async def same(number: int) -> int:
    return number


async def text(size: int) -> str:
    return secrets.token_hex(size // 2)


# One workflow with a long history


@shape(300)
async def steps(bench: Bench, n: int) -> None:
    """N steps in a row, without a wait."""

    async def body(run: Run) -> object:
        bench.count_calls(n)
        return len([await run.step(f"step {number}", same, number) for number in range(n)])

    await bench.run_alone(body, n)


@shape(60)
async def poll(bench: Bench, n: int) -> None:
    """N rounds of a step and a sleep."""

    async def body(run: Run) -> object:
        for number in range(n):
            bench.count_calls(2)
            await run.step(f"look {number}", same, number)
            await run.sleep(f"pause {number}", timedelta(milliseconds=15))
        return n

    await bench.run_alone(body, n)


@shape(30)
async def poll_again(bench: Bench, n: int) -> None:
    """The same loop, written with `Again`."""

    async def body(run: Run) -> object:
        bench.count_calls(3)
        number = await run.step("look", same, await run.input(int))
        await run.sleep("pause", timedelta(milliseconds=15))
        return n if number + 1 == n else Again(number + 1)

    await bench.run_alone(body, n)


@shape(50)
async def chat(bench: Bench, n: int) -> None:
    """N messages, each sent when the workflow waits again, and answered with 10 kB."""

    async def body(run: Run) -> object:
        after: str | None = None
        for number in range(n):
            bench.count_calls(2)
            (message,) = await run.receive(f"message {number}", int, after=after, limit=1)
            after = message.key
            await run.step(f"reply {number}", text, 10_000)
        return n

    async with bench.working(body):
        await bench.start(body)
        for number in range(n):
            await bench.until("pause", number + 1)
            await send(bench.store, bench.id(body), number)
        await bench.expect(body, n)


@shape(200)
async def inbox(bench: Bench, n: int) -> None:
    """N messages that are there already, read one by one."""

    async def body(run: Run) -> object:
        after: str | None = None
        for number in range(n):
            bench.count_calls()
            after = (await run.receive(f"message {number}", int, after=after, limit=1))[0].key
        return n

    await bench.start(body)
    await call_for_each(partial(send, bench.store, bench.id(body)), n)
    await bench.run_alone(body, n)


@shape(300)
async def gathered(bench: Bench, n: int) -> None:
    """N steps in one `gather`, replayed after a wait."""

    async def body(run: Run) -> object:
        bench.count_calls(n)
        await asyncio.gather(*(run.step(f"step {number}", same, number) for number in range(n)))
        return await run.awaiting("go", int)

    async with bench.working(body):
        await bench.start(body)
        await bench.until("pause", 1)
    await answer(bench.store, bench.id(body), "go", n)
    await bench.run_alone(body, n)


def signalled(bench: Bench, n: int) -> Body:
    """Returns a workflow that awaits N signals in turn."""

    async def body(run: Run) -> object:
        for number in range(n):
            bench.count_calls()
            await run.awaiting(f"item {number}", int)
        # reads the pass's own records, as otherwise only a run that takes seconds does
        await run.pending("messages", int, after=None)
        return n

    return body


@shape(100)
async def signals_early(bench: Bench, n: int) -> None:
    """N signals that come before their waits, every other one with `once`."""
    body = signalled(bench, n)
    await bench.start(body)
    for number in range(n):
        once = f"event {number}" if number % 2 else None
        await signal(bench.store, bench.id(body), f"item {number}", number, once=once)
    await bench.run_alone(body, n)


@shape(50)
async def signals(bench: Bench, n: int) -> None:
    """N signals with `once`, each sent when the workflow waits again."""
    body = signalled(bench, n)
    async with bench.working(body):
        await bench.start(body)
        for number in range(n):
            await bench.until("pause", number + 1)
            await signal(bench.store, bench.id(body), f"item {number}", 1, once=f"event {number}")
        await bench.expect(body, n)


# Children


async def parent_of(
    bench: Bench, n: int, run: Run, child: Body, heard: Callable[[int], None] = lambda _: None
) -> int:
    """Runs N children concurrently, and calls `heard` with the number of each that has ended."""

    async def one(number: int) -> None:
        bench.count_calls()
        await run.child(f"child {number}", bench.id(child, number), number, returns=int)
        heard(number)

    async with asyncio.TaskGroup() as group:
        for number in range(n):
            group.create_task(one(number))
    return n


async def quick(run: Run) -> object:
    return await run.input(int)


@shape(30)
async def children(bench: Bench, n: int) -> None:
    """N children that end one by one: each when the parent has heard of the one before."""
    heard = [asyncio.Event() for _ in range(n)]

    async def child(run: Run) -> object:
        return await run.awaiting("go", int)

    async def body(run: Run) -> object:
        return await parent_of(bench, n, run, child, lambda number: heard[number].set())

    async with bench.working(body, child):
        await bench.start(body)
        await bench.until("pause", n + 1)
        for number in range(n):
            await bench.store.arrive(bench.id(child, number), "go", number)
            await heard[number].wait()
        await bench.expect(body, n)


@shape(100)
async def children_quick(bench: Bench, n: int) -> None:
    """N children at once that end as fast as they can."""

    async def body(run: Run) -> object:
        return await parent_of(bench, n, run, quick)

    await bench.run_alone(body, n, quick)


@shape(50)
async def children_in_turn(bench: Bench, n: int) -> None:
    """N children, one after the other."""

    async def body(run: Run) -> object:
        for number in range(n):
            bench.count_calls()
            await run.child(f"child {number}", bench.id(quick, number), number, returns=int)
        return n

    await bench.run_alone(body, n, quick)


# Lists


class ItemOptions(TypedDict, total=False):
    retry: Retry
    limit: Limit


async def over_items(
    bench: Bench, n: int, effect: Callable[[int], Awaitable[int]], **options: Unpack[ItemOptions]
) -> None:
    async def body(run: Run) -> object:
        bench.count_calls(n)
        return await run.each("item", effect, range(n), **options) == list(range(n))

    await bench.run_alone(body, True)


@shape(1000)
async def each(bench: Bench, n: int) -> None:
    """`run.each` over N items."""
    await over_items(bench, n, same)


@shape(100)
async def each_retry(bench: Bench, n: int) -> None:
    """`run.each` over N items, of which one in 25 fails once and is retried within four seconds."""
    failing = set(range(0, n, 25))

    async def flaky(number: int) -> int:
        if number in failing:
            failing.remove(number)
            raise ConnectionError("try again")
        return number

    await over_items(bench, n, flaky, retry=Retry(first=timedelta(seconds=4)))


@shape(200)
async def each_limit(bench: Bench, n: int) -> None:
    """`run.each` over N items, under a limit of five at once."""
    await over_items(bench, n, same, limit=Limit(bench.tag, at_once=5))


# Many workflows


@shape(300)
async def backlog(bench: Bench, n: int) -> None:
    """N workflows of one step, started before the worker."""

    async def body(run: Run) -> object:
        bench.count_calls()
        return await run.step("step", same, 1)

    await bench.start(body, n)
    async with bench.working(body):
        await bench.until("finish", n)


@shape(30)
async def limit(bench: Bench, n: int) -> None:
    """N workflows with one step of 100 ms, under one limit of two at once."""
    slots = 2
    shared = Limit(bench.tag, at_once=slots)
    order: list[int] = []
    times: list[tuple[float, float]] = []

    async def slow(number: int) -> None:
        order.append(number)
        began = time.monotonic()
        await asyncio.sleep(0.1)
        times.append((began, time.monotonic()))

    async def body(run: Run) -> None:
        bench.count_calls(2)
        await run.step("step", slow, await run.input(int), limit=shared)

    await bench.start(body, n)
    async with bench.working(body):
        await bench.until("finish", n)
    busy = sum(end - begin for begin, end in times)
    used = busy / slots / (times[-1][1] - times[0][0])
    late = max(place - number for place, number in enumerate(order))
    bench.note = f"slots used {used:.0%}, one was {late} places late"


async def one_by_one(
    bench: Bench, n: int, watch: Callable[[Body, int], Coroutine[object, object, None]]
) -> None:
    """Runs N workflows in sequence, while `watch` waits for each of them."""

    async def speak() -> int:
        tell("a word")
        return 1

    async def body(run: Run) -> object:
        bench.count_calls()
        return await run.step("speak", speak)

    async with bench.working(body):
        watchers = [asyncio.create_task(watch(body, number)) for number in range(n)]
        for number in range(n):
            await start(bench.store, bench.id(body, number))
            await bench.until("finish", number + 1)
        await asyncio.gather(*watchers)


@shape(50)
async def waiters(bench: Bench, n: int) -> None:
    """N callers of `result(wait=)`, each for a workflow of its own; those end one by one."""
    await one_by_one(bench, n, lambda body, number: bench.expect(body, 1, number))


@shape(40)
async def readers(bench: Bench, n: int) -> None:
    """N readers of `told`, each of a workflow of its own; those run one by one."""

    async def read(body: Body, number: int) -> None:
        if [entry.value async for entry in told(bench.store, bench.id(body, number))] != ["a word"]:
            raise AssertionError("a reader missed its entry")

    await one_by_one(bench, n, read)


@shape(100)
async def schedules(bench: Bench, n: int) -> None:
    """N schedules, declared at two starts of an application."""
    async with bench.working(quick):
        for starts in 1, 2:
            for number in range(n):
                await schedule(bench.store, bench.id(quick, number), "0 0 29 2 *")
            await bench.until("pause", starts * n)


@shape(1)
async def value(bench: Bench, n: int) -> None:
    """One result of N megabytes, read again after a wait."""

    async def body(run: Run) -> object:
        bench.count_calls(2)
        large = await run.step("large", text, n * 1_000_000)
        await run.awaiting("go", int)
        return len(large)

    async with bench.working(body):
        await bench.start(body)
        await bench.until("pause", 1)
        await bench.store.arrive(bench.id(body), "go", 1)
        await bench.expect(body, n * 1_000_000)
