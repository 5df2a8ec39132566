"""`result_of` and `last_told` for a workflow that a worker of 0.3 runs."""

import asyncio
import sys
from datetime import timedelta

import pytest

import durable_core
from conformance.compatibility import awaited
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_core import Finished, Run, Worker
from durable_flow.waiting import result_of

CASES = [
    case_in_turn(release, f"ended by {ender}", ender)
    for release in OF_CURRENT_FORMAT
    if release.version.startswith("0.3.")
    for ender in ("old", "current")
]


async def waiter(run: Run) -> str:
    return repr(await result_of(run, "end", "event/1", int))


@pytest.mark.parametrize(("release", "ender"), CASES)
async def test_a_waiter_outlasts_an_old_workers_again_and_gets_the_end(
    release, ender, checkout, tmp_path, monkeypatch
):
    url = f"sqlite:///{tmp_path}/events.db"

    async def run_old_worker():
        command = [sys.executable, "-m", awaited.__name__, url]
        environment = checkout(release).environment()
        old = await asyncio.create_subprocess_exec(*command, cwd=ROOT, env=environment)
        assert await old.wait() == 0

    async with durable_core.open(url) as store, durable_core.open(url, queue="old") as of_event:
        await durable_core.start(of_event, "event/1")
        await durable_core.start(store, "waiter/1")
        await Worker(store).settle(waiter)
        await durable_core.signal(store, "event/1", "go", 0)
        await run_old_worker()
        assert (await durable_core.last_told(store, "event/1")).value == 0

        await durable_core.signal(store, "event/1", "go", 7)
        if ender == "old":  # which notifies nobody, so this skips the minute until the first look
            await run_old_worker()
            monkeypatch.setattr("durable_core.execution.ends._FIRST_LOOK", timedelta(0))
            await store.scheduler.make_due("waiter/1")
        else:
            await Worker(of_event).settle(awaited.event)
        await Worker(store).settle(waiter)
        assert await durable_core.result(store, "waiter/1") == Finished(repr(Finished(7)))
