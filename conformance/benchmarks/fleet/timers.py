"""How late the timers of cached workflows fire while jobs keep every worker full."""

import asyncio
import itertools
import time
from datetime import timedelta

import durable_core
from conformance.benchmarks.fleet.chats import build_history
from conformance.benchmarks.fleet.workers import Replies, fleet_of, reply
from durable_core import Store
from durable_flow.runtime import Run, start

SLOTS = 2  # of a worker
JOBS = 3  # unfinished at any time, for each worker
SLEEPERS = 4
JOB = timedelta(milliseconds=100)
TIMER = timedelta(milliseconds=100)


async def wait_and_reply(name: str) -> None:
    await asyncio.sleep(JOB.total_seconds())
    await reply(name)


async def job(run: Run) -> None:
    await run.step("work", wait_and_reply, run.workflow)


async def sleeper(run: Run) -> None:
    await build_history(run)
    await run.step("ready", reply, f"{run.workflow}/ready")
    for number in range(await run.input(int)):
        await run.sleep(f"timer {number}", TIMER)
    await run.step("done", reply, f"{run.workflow}/done")


async def _start_jobs(store: Store, replies: Replies, client: int) -> None:
    for number in itertools.count():
        workflow = f"job/{client}-{number}"
        await start(store, workflow)
        await replies.wait(workflow)


async def _lateness(store: Store, replies: Replies, workflow: str, timers: int) -> float:
    await start(store, workflow, timers)
    await replies.wait(f"{workflow}/ready")
    began = time.monotonic()
    await replies.wait(f"{workflow}/done")
    return (time.monotonic() - began) / timers - TIMER.total_seconds()


async def _measure(url: str, workers: int, timers: int) -> dict[str, float]:
    replies = Replies()
    async with durable_core.open(url) as store, asyncio.timeout(300), asyncio.TaskGroup() as tasks:
        clients = [
            tasks.create_task(_start_jobs(store, replies, client))
            for client in range(JOBS * workers)
        ]
        ids = [f"sleeper/{number}" for number in range(SLEEPERS)]
        late = await asyncio.gather(*(_lateness(store, replies, one, timers) for one in ids))
        for client in clients:
            client.cancel()
    return {"a timer is late by, ms": 1000 * sum(late) / SLEEPERS}


def measure(url: str, workers: int, timers: int) -> dict[str, float]:
    with fleet_of(workers, url, {"job": job, "sleeper": sleeper}, limit=SLOTS):
        return asyncio.run(_measure(url, workers, timers))
