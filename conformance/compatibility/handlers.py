"""Run with the code of a release: leaves workflows that have refunded after a failure.

    python -m conformance.compatibility.handlers COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from typing import Never

from conformance.compatibility.desk import LEASE, OUTAGE, Desk, check_markers
from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import Bug, run_command
from durable_core import Durable, Retry, StepFailed
from durable_flow.runtime import Run, Worker, revive, signal, start

# The step `ship` has failed, and its handler has refunded.
REFUSED = "order/refused"  # has failed, with the refusal of a retry
FORCED = "order/forced"  # the same, and no worker has seen its forced retry

# The workflow function has raised, and the handler of that bug has begun.
WAITING = "parcel/waiting"  # has refunded, and waits in the handler
FAILED = "parcel/failed"  # has refunded and failed, under 0.16 with the refusal of a retry
FORCED_BUG = "parcel/forced"  # the same, and no worker has seen its forced retry
CUT_OFF = "parcel/cut-off"  # its worker was killed in the refund, which has only its marker

PARCELS = WAITING, FAILED, FORCED_BUG, CUT_OFF

_MARKERS = [
    *((one, "life:followed:1") for one in (REFUSED, FORCED)),
    *((one, "life:in-handler:refund") for one in PARCELS),
    *((one, "ended:durable:revive/force/") for one in (FORCED, FORCED_BUG)),
]


class Shop(Desk):
    """The workflows."""

    async def order(self, run: Run) -> str:
        """Refunds if a step fails."""
        await run.step("charge", self.apply, run.workflow, "charge")
        try:
            await run.step("ship", self.apply, run.workflow, "ship", retry=Retry(attempts=1))
        except StepFailed:
            await run.step("refund", self.apply, run.workflow, "refund")
            raise
        return "shipped"

    async def parcel(self, run: Run) -> str:
        """Refunds if its own code raises."""
        await run.step("charge", self.apply, run.workflow, "charge")
        try:
            self._read_address(run.workflow)
            await run.step("ship", self.apply, run.workflow, "ship")
        except Bug:
            await run.step("refund", self.apply, run.workflow, "refund")
            await run.awaiting("noted", bool)
            raise
        return "shipped"

    def _read_address(self, workflow: str) -> None:
        if workflow in self.broken:
            raise Bug("no address")

    async def settle(self, store: Durable[Never]) -> None:
        """Runs one workflow at a time, so that the kill cuts off no other."""
        await Worker(store, name="worker", limit=1).settle([self.order, self.parcel])


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states. The last one kills this process."""
    shop = Shop()
    shop.errors = {(one, "ship"): OUTAGE for one in (REFUSED, FORCED)}
    shop.broken = set(PARCELS)
    shop.fatal = CUT_OFF, "refund"
    async with layout.open(url, lease=LEASE) as store:
        for one in REFUSED, FORCED, WAITING, FAILED, FORCED_BUG:
            await start(store, one)
        await shop.settle(store)
        for one in FAILED, FORCED_BUG:
            await signal(store, one, "noted", True)
        await shop.settle(store)
        await start(store, CUT_OFF)
        await shop.settle(store)


async def force(layout: Layout, url: str) -> None:
    """Forces the retries that no worker sees."""
    async with layout.open(url) as store:
        for one in FORCED, FORCED_BUG:
            await revive(store, one, force=True)
        await check_markers(store, _MARKERS)


if __name__ == "__main__":
    run_command(work, None, after_kill=force)
