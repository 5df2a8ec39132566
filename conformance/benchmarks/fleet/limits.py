"""The throughput of one worker for a backlog of one-step workflows, with and without a limit."""

import asyncio
import time
from datetime import timedelta
from typing import NamedTuple

import durable_core
from durable_core import Finished
from durable_flow import Limit
from durable_flow.runtime import Run, Worker, result, start_many

_PATIENCE = timedelta(minutes=1)


class Backlog(NamedTuple):
    limit: Limit | None
    workflows: int = 200
    step_seconds: float = 0


BACKLOGS = {
    "no limit": Backlog(None),
    "wide rate": Backlog(Limit("api", per_minute=100_000)),
    "200 at once": Backlog(Limit("api", at_once=200)),
    "5 at once": Backlog(Limit("api", at_once=5), workflows=80, step_seconds=0.05),
}


async def measure(url: str, backlog: Backlog) -> dict[str, float]:
    returned: set[str] = set()
    have_all_returned = asyncio.Event()

    async def call() -> None:
        await asyncio.sleep(backlog.step_seconds)

    async def job(run: Run) -> None:
        await run.step("call", call, limit=backlog.limit)
        returned.add(run.workflow)
        if len(returned) == backlog.workflows:
            have_all_returned.set()

    ids = [f"job/{number}" for number in range(backlog.workflows)]
    async with durable_core.open(url) as store, asyncio.timeout(300):
        await start_many(store, dict.fromkeys(ids))
        began, cpu_before = time.monotonic(), time.process_time()
        async with Worker(store).running([job]):
            await have_all_returned.wait()
            seconds, cpu = time.monotonic() - began, time.process_time() - cpu_before
            ends = await asyncio.gather(*(result(store, one, wait=_PATIENCE) for one in ids))
    if ends != [Finished(None)] * len(ids):
        raise RuntimeError("not all workflows have finished")
    return {"workflows a second": len(ids) / seconds, "CPU, ms": cpu * 1000 / len(ids)}
