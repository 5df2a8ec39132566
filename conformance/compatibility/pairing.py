"""Runs a workflow on each store with both engines, and prints the results.

    python -I pairing.py SQLITE_URL POSTGRES_URL REDIS_URL

It imports nothing of this repository, because its environment has only the wheels of a pairing.
"""

import asyncio
import sys
from datetime import timedelta
from types import ModuleType

import durable_core
import durable_flow.runtime
from durable_core import Durable, Run
from durable_split import SplitDurable


async def _double(number: int) -> int:
    return 2 * number


async def order(run: Run) -> int:
    """Has a step, a sleep and a signal."""
    doubled = await run.step("double", _double, await run.input(int))
    await run.sleep("pause", timedelta(milliseconds=10))
    return doubled + await run.awaiting("tip", int)


async def _run(engine: ModuleType, store: Durable, workflow: str) -> None:
    async with engine.Worker(store).running([order]):
        await engine.start(store, workflow, 20)
        await engine.signal(store, workflow, "tip", 2)
        print(workflow, await engine.result(store, workflow, int, wait=timedelta(minutes=1)))


async def main(sqlite_url: str, postgres_url: str, redis_url: str) -> None:
    """The split store has its records in Postgres, and its queue in Redis."""
    async with (
        durable_core.open(sqlite_url) as sqlite,
        durable_core.open(postgres_url) as postgres,
        durable_core.open(redis_url) as redis,
    ):
        split = SplitDurable(postgres.checkpointer, redis.scheduler)
        stores: dict[str, Durable] = {
            "sqlite": sqlite,
            "postgres": postgres,
            "redis": redis,
            "split": split,
        }
        for name, store in stores.items():
            await _run(durable_core, store, f"order/core-{name}")
            await _run(durable_flow.runtime, store, f"order/flow-{name}")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
