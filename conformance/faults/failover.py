"""Runs jobs on three queues, a limit, a schedule and sagas through a failover of any store.

The stores and the two workers have their default options. The effects are noted in memory, where
the failover cannot reach them.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from itertools import count, pairwise
from typing import Final, Never

import durable_core
from conformance.faults.exports import QUEUES
from durable_core import Finished
from durable_flow import BlockingClient, Limit, Retry, Saga, Store, Undone, Worker
from durable_flow.runtime import Run, result, start
from durable_flow.schedule import schedule

SLOTS: Final = 3
_TICK = timedelta(seconds=1)
_PACE = 0.2  # seconds between two starts of one kind
_WORK = 0.1  # seconds that an effect takes
_STEADY = 5  # effects of each kind, before the failover and after it
_PATIENCE = 120.0  # seconds: work that was in flight may wait for its lease


@dataclass(slots=True)
class Tally:
    """What became of one kind of work."""

    expected: set[str] = field(default_factory=set[str])  # effects of the acknowledged starts
    effects: Counter[str] = field(default_factory=Counter[str])
    moments: list[float] = field(default_factory=list[float])
    unfinished: set[str] = field(default_factory=set[str])  # workflows

    @property
    def lost(self) -> int:
        """How many effects never happened."""
        return len(self.expected - set(self.effects))

    @property
    def unexpected(self) -> int:
        """How many effects should not have happened, such as the refund of a shipped order."""
        return len(set(self.effects) - self.expected)

    @property
    def repeated(self) -> int:
        """How often an effect happened again."""
        return self.effects.total() - len(self.effects)

    def standstill(self, until: float) -> float:
        """Returns the longest time without an effect, in seconds."""
        moments = [*(moment for moment in self.moments if moment < until), until]
        return max(later - earlier for earlier, later in pairwise(moments))


@dataclass(frozen=True, slots=True)
class Report:
    """The tally of each kind of work. Times are in seconds."""

    tallies: Mapping[str, Tally]
    standstills: Mapping[str, float]
    failover: float  # how long the servers took
    most_slots: int  # that were in use together

    @property
    def is_complete(self) -> bool:
        """Whether all acknowledged work has finished, with the right effects."""
        return not any(
            tally.lost or tally.unexpected or tally.unfinished for tally in self.tallies.values()
        )

    def __str__(self) -> str:
        lines = [f"failover {self.failover:.1f} s, at most {self.most_slots} of {SLOTS} slots"]
        lines += [
            f"{kind}: {len(tally.expected)} effects, {tally.lost} lost, {tally.repeated} repeated, "
            f"{tally.unexpected} unexpected, {len(tally.unfinished)} runs unfinished, "
            f"stood still for {self.standstills[kind]:.1f} s"
            for kind, tally in self.tallies.items()
        ]
        return "\n".join(lines)


class _Refused(Exception):
    """The carrier does not ship this order."""


def _is_refused(order: int) -> bool:
    return order % 3 == 0


class _Application:
    """The workflows, and what they have done."""

    def __init__(self) -> None:
        self.tallies = {kind: Tally() for kind in (*QUEUES, "limit", "saga", "schedule")}
        self.most_slots = 0
        self._slots = 0

    def workflows(self, url: str) -> Mapping[str, Callable[[Run[Never]], Awaitable[object]]]:
        @BlockingClient(url).job(name="job", retry=Retry.forever())
        async def job(queue: str, number: int) -> None:
            await self._note(queue, str(number))

        return {"job": job.workflow, "limit": self._limited, "saga": self._saga, "tick": self._tick}

    async def _note(self, kind: str, effect: str) -> None:
        self.tallies[kind].effects[effect] += 1
        self.tallies[kind].moments.append(time.monotonic())
        await asyncio.sleep(_WORK)

    async def _limited(self, run: Run[Never]) -> None:
        limit = Limit("scanner", at_once=SLOTS)
        await run.step("scan", self._scan, await run.input(int), limit=limit)

    async def _scan(self, number: int) -> None:
        self._slots += 1
        self.most_slots = max(self.most_slots, self._slots)
        try:
            await self._note("limit", str(number))
        finally:
            self._slots -= 1

    async def _saga(self, run: Run[Never]) -> None:
        order = await run.input(int)
        with suppress(Undone):
            async with Saga(run) as saga:
                saga.undo("refund", self._note, "saga", f"refund {order}")
                charge = f"charge {order}"
                await run.step("charge", self._note, "saga", charge, retry=Retry.forever())
                await saga.finish("ship", self._ship, order, failures=(_Refused,))

    async def _ship(self, order: int) -> None:
        if _is_refused(order):
            raise _Refused
        await self._note("saga", f"ship {order}")

    async def _tick(self, run: Run[Never]) -> None:
        due = await run.input(datetime)
        await run.step("tick", self._note, "schedule", str(round(due.timestamp())))

    async def produce(self, store: Store, kind: str, stop: asyncio.Event) -> None:
        """Starts one run after the other, and repeats a start that raises."""
        for number in count():
            while True:
                with suppress(Exception):  # each driver has its own errors
                    await self._start(store, kind, number)
                    break
                await asyncio.sleep(_PACE)
            await asyncio.sleep(_PACE)
            if stop.is_set():
                return

    async def _start(self, store: Store, kind: str, number: int) -> None:
        if kind in QUEUES:
            workflow = f"job/{kind}-{number}"
            await start(store, workflow, {"queue": kind, "number": number}, queue=kind)
        else:
            workflow = f"{kind}/{number}"
            await start(store, workflow, number)
        tally = self.tallies[kind]
        tally.unfinished.add(workflow)
        if kind == "saga":
            ending = "refund" if _is_refused(number) else "ship"
            tally.expected |= {f"charge {number}", f"{ending} {number}"}
        else:
            tally.expected.add(str(number))

    async def wait_until_steady(self) -> None:
        """Waits for new effects of every kind."""
        since = time.monotonic()
        for tally in self.tallies.values():
            while sum(moment > since for moment in tally.moments) < _STEADY:  # noqa: ASYNC110
                await asyncio.sleep(_PACE)

    async def wait_until_finished(self, store: Store) -> None:
        while True:
            for tally in self.tallies.values():
                for workflow in list(tally.unfinished):
                    with suppress(Exception):
                        if isinstance(await result(store, workflow), Finished):
                            tally.unfinished.remove(workflow)
            self.expect_ticks()
            if not any(tally.unfinished or tally.lost for tally in self.tallies.values()):
                return
            await asyncio.sleep(1)

    def expect_ticks(self) -> None:
        """Expects a scheduled run for each second between the first and the last."""
        tally = self.tallies["schedule"]
        seconds = [int(effect) for effect in tally.effects]
        tally.expected = {str(second) for second in range(min(seconds), max(seconds) + 1)}


async def run_through(url: str, fail_over: Callable[[], object], **options: object) -> Report:
    """Runs the workload on the store at `url`, which is opened with `options`.

    `fail_over` is called in a thread, and returns once another server is the primary.
    """
    application, stop = _Application(), asyncio.Event()
    async with AsyncExitStack() as exits:
        client, *stores = [
            await exits.enter_async_context(durable_core.open(url, **options)) for _ in range(3)
        ]
        for store in stores:
            worker = Worker(store, queues=QUEUES)
            await exits.enter_async_context(worker.running(application.workflows(url)))
        await schedule(client, "tick", every=_TICK, missed="each")
        async with asyncio.timeout(2 * _PATIENCE), asyncio.TaskGroup() as producers:
            for kind in (*QUEUES, "limit", "saga"):
                producers.create_task(application.produce(client, kind, stop))
            await application.wait_until_steady()
            began = time.monotonic()
            await asyncio.to_thread(fail_over)
            failover = time.monotonic() - began
            await _wait_patiently(application.wait_until_steady())
            ended = time.monotonic()
            stop.set()
        await _wait_patiently(application.wait_until_finished(client))
    application.expect_ticks()
    standstills = {kind: tally.standstill(ended) for kind, tally in application.tallies.items()}
    return Report(application.tallies, standstills, failover, application.most_slots)


async def _wait_patiently(waiting: Awaitable[None]) -> None:
    """Gives up without an error, because the report shows what is missing."""
    with suppress(TimeoutError):
        async with asyncio.timeout(_PATIENCE):
            await waiting
