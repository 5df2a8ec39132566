"""Run with the code of a release: leaves begun shields, and cancellations that are under way.

    python -m conformance.compatibility.couriers COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

import asyncio
from datetime import timedelta
from typing import Never

from conformance.compatibility.desk import LEASE, OUTAGE, Desk, check_markers
from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import Bug, run_command
from durable_core import Cancelled, Durable, Retry
from durable_flow.runtime import Run, Worker, cancel, start

CUT_OFF = "express/cut-off"  # its worker was killed in a shielded step, and then it was cancelled

# Each has a running child in a shield.
SHIELDING = "freight/shielding"
SPARING = "freight/sparing"  # is cancelled, and waits for the child
DISMISSED = "freight/dismissed"  # a bug has failed it, and no worker has seen its `dismiss=True`

OVERDUE = "trial/overdue"  # was cancelled before its sleep ended, and retries its refund

_COOLING_OFF = timedelta(seconds=5)

_MARKERS = [
    *((one, "life:in-shield:ship") for one in (CUT_OFF, SHIELDING, SPARING, DISMISSED)),
    (SPARING, "life:spared:"),
    (DISMISSED, "ended:durable:dismiss"),
    (OVERDUE, "life:cancel-counts-from"),
]


def child_of(parent: str) -> str:
    """Returns the id of a freight's child."""
    return parent.replace("freight/", "truck/")


class Shop(Desk):
    """The workflows. Each refunds if it is cancelled before its end."""

    async def express(self, run: Run) -> str:
        """Ships with a shielded step."""
        await run.step("charge", self.apply, run.workflow, "charge")
        try:
            return await asyncio.shield(run.step("ship", self.apply, run.workflow, "ship"))
        except Cancelled:
            await self._refund(run)
            raise

    async def freight(self, run: Run) -> str:
        """Ships with a shielded child."""
        if run.workflow in self.broken:
            raise Bug("no settings")
        await run.step("charge", self.apply, run.workflow, "charge")
        try:
            return await asyncio.shield(run.child("ship", child_of(run.workflow), returns=str))
        except Cancelled:
            await self._refund(run)
            raise

    async def truck(self, run: Run) -> str:
        """Waits for its driver."""
        await run.awaiting("driver", str)
        return await run.step("ship", self.apply, run.workflow, "ship")

    async def trial(self, run: Run) -> str:
        """Keeps the charge after a sleep."""
        await run.step("charge", self.apply, run.workflow, "charge")
        try:
            await run.sleep("cooling off", _COOLING_OFF)
        except Cancelled:
            await self._refund(run)
            raise
        return "kept"

    async def _refund(self, run: Run) -> None:
        await run.step("refund", self.apply, run.workflow, "refund", retry=Retry.forever())

    async def settle(self, store: Durable[Never]) -> None:
        """Runs one workflow at a time, so that the kill cuts off no other."""
        bodies = [self.express, self.freight, self.truck, self.trial]
        await Worker(store, name="worker", limit=1).settle(bodies)


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states. The last one kills this process."""
    shop = Shop()
    shop.errors = {(OVERDUE, "refund"): OUTAGE}
    shop.fatal = CUT_OFF, "ship"
    async with layout.open(url, lease=LEASE) as store:
        for one in SHIELDING, SPARING, DISMISSED:
            await start(store, one)
        await shop.settle(store)
        shop.broken = {DISMISSED}
        await store.scheduler.make_due(DISMISSED)
        await cancel(store, SPARING)
        await shop.settle(store)

        await start(store, OVERDUE)
        await shop.settle(store)
        await cancel(store, OVERDUE)
        await asyncio.sleep(_COOLING_OFF.total_seconds())
        await shop.settle(store)

        await start(store, CUT_OFF)
        await shop.settle(store)


async def cancel_unseen(layout: Layout, url: str) -> None:
    """Requests the cancellations that no worker sees."""
    async with layout.open(url) as store:
        await cancel(store, CUT_OFF)
        await cancel(store, DISMISSED, dismiss=True)
        await check_markers(store, _MARKERS)


if __name__ == "__main__":
    run_command(work, None, after_kill=cancel_unseen)
