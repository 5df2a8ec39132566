"""A step that its timeout cannot stop is among the waits of its workflow."""

import asyncio
import threading
from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Worker, cancel, start, status
from durable_flow.runtime.worker._turn import lease as _lease

LEASE = timedelta(seconds=60)


async def wait_for_overdue(store, keys):
    async with asyncio.timeout(20):
        while True:
            listed = await status(store, "scan/1")
            waits = [wait for wait in listed.waiting if wait.type == "overdue"]
            current = [wait.key for wait in waits if wait.due == listed.moved]
            if listed.state == "running" and current == keys:
                return
            await asyncio.sleep(0.01)


async def advance_until_taken_again(store, clock):
    first = (await status(store, "scan/1")).moved
    while (await status(store, "scan/1")).moved == first:
        clock.advance(LEASE / 6)
        await asyncio.sleep(0.03)


@pytest.mark.parametrize("mishap", ["none", "cancel", "sibling", "budget"])
async def test_it_is_listed_until_it_ends(monkeypatch, mishap) -> None:
    """RUN-WORK-OVERDUE"""
    monkeypatch.setattr(_lease, "_STOPPING", 3600)
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    has_begun, may_end, is_over = threading.Event(), threading.Event(), asyncio.Event()
    may_fail, has_failed = asyncio.Event(), asyncio.Event()

    def convert() -> None:
        has_begun.set()
        may_end.wait(60)

    async def sibling() -> None:
        await may_fail.wait()
        has_failed.set()
        raise ValueError

    async def linger() -> None:
        await is_over.wait()

    async def scan(run):
        timeout = timedelta(seconds=0.5)
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("convert", convert, timeout=timeout, cancellable=True))
            group.create_task(run.step("sibling", sibling if mishap == "sibling" else linger))

    await start(store, "scan/1")
    async with Worker(store, budget=LEASE).running({"scan": scan}):
        try:
            await asyncio.to_thread(has_begun.wait, 60)
            if mishap == "cancel":
                await cancel(store, "scan/1")
            elif mishap == "sibling":
                may_fail.set()
                await has_failed.wait()
            elif mishap == "budget":
                await advance_until_taken_again(store, clock)
            monkeypatch.setattr(_lease, "_STOPPING", 0)
            await wait_for_overdue(store, ["convert"])
            may_end.set()
            if mishap == "none":
                await wait_for_overdue(store, [])
        finally:
            may_end.set()
            is_over.set()
