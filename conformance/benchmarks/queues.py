"""What 14 queues cost a worker: `python -m conformance.benchmarks.queues [STORE ...]`.

Two worker commands, each on its own datastore, take turns to run empty jobs: one serves one queue,
and the other 14. Each job returns the CPU time of its process, so the enqueuing is not counted.
"""

import argparse
import asyncio
import time
import uuid
from collections.abc import Awaitable, Callable, Sequence
from itertools import cycle, islice

import durable_core
import durable_flow.runtime
from conformance.benchmarks.datastores import KINDS, datastore
from conformance.benchmarks.processes import PATIENCE, command_with
from conformance.benchmarks.tables import format_rounds, format_table
from durable_core import Finished, Store
from durable_core.contract import Queues, Start, Starter, offers
from durable_flow import BlockingClient

QUEUES = [f"queue-{number}" for number in range(14)]
_MODULE = "conformance.benchmarks.queues"


@BlockingClient("memory://").job(name="cpu")  # the client only declares it
def cpu() -> float:
    return time.process_time()


async def enqueue(store: Store, queues: Sequence[str], count: int) -> list[str]:
    assert offers(store, Starter)
    starts = [Start(f"cpu/{uuid.uuid4()}", {}, queue) for queue in islice(cycle(queues), count)]
    await store.start_many(starts)
    return [start.workflow for start in starts]


async def cpu_time_of(store: Store, job: str) -> float:
    outcome = await durable_flow.runtime.result(store, job, wait=PATIENCE)
    if not isinstance(outcome, Finished) or not isinstance(outcome.value, float):
        raise RuntimeError(f"{job} has not finished: {outcome}")
    return outcome.value


async def backlog_in_all(store: Store, queues: Sequence[str], count: int) -> list[float]:
    assert offers(store, Queues)
    for queue in queues:
        await store.pause_queue(queue)
    jobs = await enqueue(store, queues, count)
    async with asyncio.TaskGroup() as group:
        for queue in queues:
            group.create_task(store.resume_queue(queue))
    await cpu_time_of(store, jobs[-1])
    async with asyncio.TaskGroup() as group:
        times = [group.create_task(cpu_time_of(store, job)) for job in jobs]
    return [one.result() for one in times]


async def backlog_in_one(store: Store, queues: Sequence[str], count: int) -> list[float]:
    return await backlog_in_all(store, queues[-1:], count)


async def one_at_a_time(store: Store, queues: Sequence[str], count: int) -> list[float]:
    times: list[float] = []
    for queue in islice(cycle(queues), count // 20):
        (job,) = await enqueue(store, [queue], 1)
        times.append(await cpu_time_of(store, job))
    return times


LOADS: dict[str, Callable[[Store, Sequence[str], int], Awaitable[list[float]]]] = {
    "a backlog in one queue": backlog_in_one,
    "a backlog in each queue": backlog_in_all,
    "one job at a time": one_at_a_time,
}


def milliseconds_each(times: Sequence[float]) -> float:
    return 1000 * (max(times) - min(times)) / (len(times) - 1)


async def measure(url_of_one: str, url_of_all: str, jobs: int, rounds: int) -> list[list[str]]:
    """Returns a row for each load."""
    rows: list[list[str]] = []
    async with durable_core.open(url_of_one) as first, durable_core.open(url_of_all) as second:
        await backlog_in_all(first, QUEUES[:1], 100)  # starts the threads and connections
        await backlog_in_all(second, QUEUES, 100)
        for name, load in LOADS.items():
            one: list[float] = []
            several: list[float] = []
            for _ in range(rounds):
                one.append(milliseconds_each(await load(first, QUEUES[:1], jobs)))
                several.append(milliseconds_each(await load(second, QUEUES, jobs)))
            ratios = [many / single for single, many in zip(one, several, strict=True)]
            rows.append([name, *map(format_rounds, (one, several, ratios))])
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stores", nargs="*", default=KINDS, metavar="|".join(KINDS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=1_000, help="in each backlog; at least 40")
    arguments = parser.parse_args()
    if unknown := set(arguments.stores).difference(KINDS):
        parser.error(f"there is no store {min(unknown)}")
    rows: list[list[str]] = []
    for kind in arguments.stores:
        with (
            datastore(kind) as first,
            datastore(kind) as second,
            command_with(first, 1, _MODULE, f"--queue={QUEUES[0]}"),
            command_with(second, 1, _MODULE, f"--queues={','.join(QUEUES)}"),
        ):
            measured = asyncio.run(measure(first, second, arguments.jobs, arguments.rounds))
        rows += [[kind, *row] for row in measured]
    header = ["store", "load", "one queue, ms of CPU a job", "14 queues, ms of CPU a job", "ratio"]
    print(format_table(header, rows))


if __name__ == "__main__":
    main()
