"""Writes a history with an order of parallel calls, and shows the order of a replay."""

import asyncio

from durable_core import keys
from probe import Effect


async def recorded(probe, *markers, **results):
    for key, value in results.items():
        await probe.supply_now(key, value)
    for number, marker in enumerate(markers, 1):
        await probe.supply_now(f"{keys.ORDER}{number}", marker)


async def in_parallel(run, *names):
    """Returns the names of some steps, in the order in which they return."""
    returned = []

    async def step(name):
        await run.step(name, Effect(1), returns=int)
        returned.append(name)

    await asyncio.gather(*map(step, names))
    return returned
