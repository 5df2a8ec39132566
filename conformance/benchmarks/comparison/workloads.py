"""What every system is asked to do, and how that is measured."""

import asyncio
import gc
import random
import statistics
import time
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Literal, Protocol

AT_ONCE = 50

type Shape = Literal["flat", "typed", "gathered"]
"""Steps in sequence that return `VALUE` or `RECEIPT`, or gathered ones that return `VALUE`."""


@dataclass(frozen=True)
class Line:
    article: str
    quantity: int


@dataclass(frozen=True)
class Receipt:
    number: int
    customer: str
    total: float
    lines: list[Line]


VALUE = {"ok": 1}
RECEIPT = Receipt(42, "Ada", 13.5, [Line("tea", 2), Line("cup", 1), Line("spoon", 4)])


def new_id() -> str:
    return uuid.uuid4().hex


class System(Protocol):
    """A system under test, with its client and its worker in this process."""

    async def run(self, steps: int, shape: Shape) -> None:
        """Runs one workflow of so many steps, and waits for its result."""

    async def first_step(self) -> float:
        """Queues a workflow for an idle worker. Returns the seconds until its step runs."""
        ...

    async def backlog(self, count: int) -> float | None:
        """Queues workflows of one step. Returns the seconds that a worker takes for them all."""


@dataclass(frozen=True)
class Workload:
    """One figure: a rate, where more is better, or else milliseconds."""

    title: str
    is_rate: bool
    measure: Callable[[System, float], Awaitable[float | None]]


async def _median_ms(call: Callable[[], Awaitable[float]], repeats: float) -> float:
    return 1e3 * statistics.median([await call() for _ in range(max(round(repeats), 1))])


async def _timed(work: Awaitable[None]) -> float:
    began = time.perf_counter()
    await work
    return time.perf_counter() - began


async def _ten_steps(system: System, scale: float) -> float:
    return await _median_ms(lambda: _timed(system.run(10, "flat")), 10 * scale)


async def _hundred_steps(system: System, scale: float) -> float:
    return await _median_ms(lambda: _timed(system.run(100, "flat")), 3 * scale)


async def _throughput(shape: Shape, system: System, scale: float) -> float:
    """Counts the workflows that callers complete, each of which starts them for a second."""
    completed = 0

    async def caller(until: float) -> None:
        nonlocal completed
        while time.perf_counter() < until:
            await system.run(5, shape)
            completed += 1

    began = time.perf_counter()
    async with asyncio.TaskGroup() as group:
        for _ in range(AT_ONCE):
            group.create_task(caller(began + scale))
    return completed / (time.perf_counter() - began)


async def _first_step(system: System, scale: float) -> float:
    async def after_a_pause() -> float:
        await asyncio.sleep(random.uniform(0.02, 0.08))  # out of step with any poll
        return await system.first_step()

    return await _median_ms(after_a_pause, 15 * scale)


async def _backlog(system: System, scale: float) -> float | None:
    count = round(500 * scale)
    seconds = await system.backlog(count)
    return None if seconds is None else count / seconds


WORKLOADS = [
    Workload("a workflow of 10 steps", False, _ten_steps),
    Workload("a workflow of 100 steps", False, _hundred_steps),
    Workload("from start to first step", False, _first_step),
    Workload("workflows of 5 steps", True, partial(_throughput, "flat")),
    Workload("workflows of 5 typed steps", True, partial(_throughput, "typed")),
    Workload("workflows of 5 gathered steps", True, partial(_throughput, "gathered")),
    Workload("a backlog of one-step workflows", True, _backlog),
]


async def measure(system: System, scale: float) -> dict[str, float | None]:
    """Warms a system up, and returns the figure of each workload."""
    await _throughput("flat", system, 0.2 * scale)
    await system.first_step()
    # A single workflow runs other statements than many do, and a server compiles each at first.
    await _ten_steps(system, 0.5 * scale)
    figures = dict[str, float | None]()
    for workload in WORKLOADS:
        gc.collect()
        figures[workload.title] = await workload.measure(system, scale)
    return figures
