"""What an entity's message costs: `python -m conformance.benchmarks.entities [STORE ...]`.

One process sends all messages, and then handles them with a worker. Each message is compared with a
workflow that has the same steps. `--calls` counts Python calls in all threads, in place of timing.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import threading
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from itertools import count

import durable_core
from conformance.benchmarks.datastores import KINDS, datastore
from conformance.benchmarks.tables import format_number, format_rounds, format_table
from durable_core import Retry, Run, Store, Worker
from durable_flow import entity, workflow

Load = Callable[[Store, int, int], Awaitable[None]]  # gets a number of items, and of steps in each

_keys = count()


@dataclass
class Tally:
    messages: int = 0


async def work() -> None: ...


@workflow(retry=Retry())
async def plain(run: Run, steps: int) -> None:
    for step in range(steps):
        await run.step(f"step {step}", work)


@entity
async def tally(run: Run, steps: int, state: Tally) -> None:
    for step in range(steps):
        await run.step(f"step {step}", work)
    state.messages += 1


async def workflows_in_turn(store: Store, items: int, steps: int, *, limit: int = 1) -> None:
    for _ in range(items):
        await plain.start(store, next(_keys), steps)
    await Worker(store, limit=limit).settle([plain, tally])


async def workflows_together(store: Store, items: int, steps: int) -> None:
    await workflows_in_turn(store, items, steps, limit=50)


async def one_key(store: Store, items: int, steps: int) -> None:
    key = next(_keys)
    for number in range(items):
        await tally.send(store, key, steps, once=number)
    await Worker(store).settle([plain, tally])
    assert (await tally.state(store, key)).messages == items


async def many_keys(store: Store, items: int, steps: int, *, limit: int = 50) -> None:
    for _ in range(items):
        await tally.send(store, next(_keys), steps, once="first")
    await Worker(store, limit=limit).settle([plain, tally])


async def keys_in_turn(store: Store, items: int, steps: int) -> None:
    await many_keys(store, items, steps, limit=1)


async def rates(url: str, items: int, rounds: int) -> list[list[str]]:
    loads: list[Load] = [workflows_in_turn, one_key, workflows_together, many_keys]
    per_second: dict[Load, list[float]] = {load: [] for load in loads}
    async with durable_core.open(url) as store:
        await many_keys(store, 20, 1)  # starts the threads and connections
        for _ in range(rounds):
            for load in loads:
                began = time.perf_counter()
                await load(store, items, 1)
                per_second[load].append(items / (time.perf_counter() - began))
    return [[format_rounds(figures) for figures in per_second.values()]]


async def calls(url: str, items: int) -> list[list[str]]:
    counter = count()

    def count_call(_frame: object, event: str, _arg: object) -> None:
        if event == "call":
            next(counter)

    async def each(load: Load, number: int, steps: int) -> float:
        before = next(counter)
        await load(store, number, steps)
        return (next(counter) - before) / number

    threading.setprofile(count_call)
    sys.setprofile(count_call)
    rows: list[list[str]] = []
    async with durable_core.open(url) as store:
        await many_keys(store, 20, 1)
        few = items // 10
        for steps in (1, 3):
            alone = await each(workflows_in_turn, few, steps)
            loads: list[tuple[Load, int]] = [(keys_in_turn, few), (one_key, few), (one_key, items)]
            ratios = [f"{await each(*load, steps) / alone:.1f}" for load in loads]
            rows.append([str(steps), format_number(alone), *ratios])
    sys.setprofile(None)
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stores", nargs="*", default=KINDS, metavar="|".join(KINDS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--messages", type=int, default=1_000, help="at least 10")
    parser.add_argument("--calls", action="store_true")
    arguments = parser.parse_args()
    if unknown := set(arguments.stores).difference(KINDS):
        parser.error(f"there is no store {min(unknown)}")
    items = arguments.messages
    rows: list[list[str]] = []
    for kind in arguments.stores:
        with datastore(kind) as url:
            measure = calls(url, items) if arguments.calls else rates(url, items, arguments.rounds)
            rows += [[kind, *row] for row in asyncio.run(measure)]
    header = ["workflows, one at a time", "one key", "workflows, 50 at a time", "a key for each"]
    if arguments.calls:
        backlogs = [f"backlog of {size:,}" for size in (1, items // 10, items)]
        header = ["steps", "calls of a workflow", *backlogs]
    print(format_table(["store", *header], rows))


if __name__ == "__main__":
    main()
