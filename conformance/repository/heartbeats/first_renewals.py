"""Prints in which iterations of its event loop a worker first renews a turn that is always due."""

import asyncio
from datetime import timedelta

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core.contract import Turn, Wait
from durable_flow.runtime import Run, Worker, start

_LEASE = timedelta(seconds=30)
_RENEWALS = 10


async def first_renewals() -> list[int]:
    """Each iteration takes a millisecond on the loop's clock, however busy the machine is."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock, lease=_LEASE)
    renew = store.renew
    renewals: list[int] = []
    iteration = 0

    async def note_renewal(turn: Turn, waiting: tuple[Wait, ...] | None = None) -> Turn | None:
        renewed = await renew(turn, waiting=waiting)
        renewals.append(iteration)
        clock.advance(_LEASE / 2)
        return renewed

    async def spin() -> None:
        nonlocal iteration
        clock.advance(_LEASE / 2)
        while len(renewals) < _RENEWALS:
            iteration += 1
            await asyncio.sleep(0)

    async def busy(run: Run) -> None:
        await run.step("spin", spin)

    vars(store)["renew"] = note_renewal
    vars(asyncio.get_running_loop())["time"] = lambda: iteration / 1000
    await start(store, "busy/1")
    await Worker(store).settle({"busy": busy})
    return renewals[:_RENEWALS]


if __name__ == "__main__":
    print(asyncio.run(first_renewals()))
