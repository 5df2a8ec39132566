"""Makes calls while the harness kills or stalls the server."""

import asyncio
import time
from asyncio.tasks import sleep
from collections.abc import (
    Awaitable,
    Callable,
    Sequence,
)
from contextlib import (
    suppress,
)
from datetime import timedelta
from functools import partial
from typing import Literal

from durable_conformance._suite._common import (
    SECOND,
    survives_kill,
)
from durable_conformance._suite._reads import Call
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import (
    Broken,
    leaves,
    told,
)
from durable_conformance._support.progress import note_progress
from durable_core.errors import (
    Fenced,
)

Outage = Literal["kill", "stall"]

EARLY_WAVES = 3  # how many groups of calls are in flight when the outage begins
_LONGEST_STALL = 0.4  # as a share of the harness's `patience`: by default over a 10 s timeout
_SILENCE = 0.1  # seconds without an answer, after which the server counts as down


def outages_of(bench: Bench) -> list[Outage]:
    """Returns the outages that the harness can cause, and that the data survives."""
    outages: list[Outage] = []
    if "kill" in bench.harness.offers and survives_kill(bench.description):
        outages.append("kill")
    if "stall" in bench.harness.offers:
        outages.append("stall")
    return outages


async def go_through(
    bench: Bench,
    outage: Outage,
    *,
    early: Sequence[Sequence[Call]] = (),
    during: Sequence[Call],
    after: Sequence[Call] = (),
) -> None:
    """Causes an outage, and returns when it is over and all calls have ended. They may raise.

    Args:
        bench: The case.
        outage: The hook of the harness.
        early: Waves of calls that begin just before, one round of the event loop apart.
        during: Calls that begin when the server is down.
        after: Calls that begin when it is back, and so may meet dead connections.
    """
    calls = _Calls(bench.harness.patience)
    try:
        for wave in early:
            calls.start(wave)
            await sleep(0)
        if outage == "kill":
            await _kill(bench, partial(calls.start, during))
        else:
            async with bench.harness.stall(bench.at) as limit:
                calls.start(during)
                await calls.wait(min(limit + SECOND, bench.harness.patience * _LONGEST_STALL))
        calls.end_outage()
        calls.start(after)
        await calls.wait(bench.harness.patience)
    finally:
        await calls.cancel()  # ANY-ENDS checks whether calls end by themselves
    calls.raise_broken()


class _Calls:
    """Concurrent calls. A failed check is raised only after the server has been restored."""

    def __init__(self, patience: timedelta) -> None:
        self._tasks: list[asyncio.Task[None]] = []
        self._broken: list[Broken] = []
        self._is_over = asyncio.Event()
        self._last_start = time.monotonic() + patience.total_seconds() * _LONGEST_STALL

    def start(self, calls: Sequence[Call]) -> None:
        self._tasks += [asyncio.create_task(self._run(call)) for call in calls]

    async def _run(self, call: Call) -> None:
        # A blocking driver's timeouts add up, so late calls wait for the outage to end.
        if time.monotonic() > self._last_start:
            await self._is_over.wait()
        try:
            await call()
        except Broken as broken:
            self._broken.append(broken)
        except Exception, Fenced:
            note_progress()

    def end_outage(self) -> None:
        self._is_over.set()

    async def wait(self, most: timedelta) -> None:
        until = time.monotonic() + most.total_seconds()
        while time.monotonic() < until and not all(task.done() for task in self._tasks):
            note_progress()
            await asyncio.wait(self._tasks, timeout=0.1)

    async def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    def raise_broken(self) -> None:
        if self._broken:
            raise self._broken[0]


async def _kill(bench: Bench, when_down: Callable[[], None]) -> None:
    """Kills and restarts the server, and calls a function as soon as the store notices."""

    async def notice() -> None:
        try:
            with suppress(Exception):
                while not killing.done():
                    async with asyncio.timeout(_SILENCE):
                        # A write and a read, in case the store hides the error of one.
                        await bench.checkpointer.supply(canary, "k", 1)
                        await bench.scheduler.given_up(canary)
                    await sleep(0.002)
        finally:
            when_down()

    canary = bench.workflow()
    async with asyncio.TaskGroup() as group:
        killing = group.create_task(bench.harness.kill(bench.at))
        group.create_task(notice())


async def eventually[T](bench: Bench, call: Callable[[], Awaitable[T]], promised: str) -> T:
    """Repeats a call until it raises no error of the store, within the harness's patience."""
    until = time.monotonic() + bench.harness.patience.total_seconds()
    while True:
        note_progress()
        try:
            return await call()
        except Exception as raised:
            if any(isinstance(one, Broken) for one in leaves(raised)):
                raise
            if time.monotonic() > until:
                raise Broken(promised, told(raised)) from raised
        await sleep(0.05)
