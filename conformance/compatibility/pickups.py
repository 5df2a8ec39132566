"""Run with the code of a release: leaves sagas around `Saga.finish_on`, and sagas that have failed.

    python -m conformance.compatibility.pickups COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

import asyncio
from contextlib import suppress
from datetime import timedelta
from typing import Never

from conformance.compatibility.desk import OUTAGE, Desk, check_markers
from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import Bug, die, run_command
from durable_core import Durable, Retry
from durable_flow import Saga, workflow
from durable_flow.runtime import Run, Worker, cancel, signal, start

# At the point of no return, which is the signal `collected`
WAITING = "pickup/waiting", "pickup/also-waiting"
SIGNAL_FIRST = "pickup/signal-first"  # no worker has seen its signal, nor the later cancellation
CANCEL_FIRST = "pickup/cancel-first"  # the same in the other order
BROKEN = "pickup/broken"  # a bug above the saga holds it, or under 0.16 has failed it
ESCORTED = "escort/waiting"  # its child has been running since before the wait
GUARD = "guard/1"  # that child

# Past it
COLLECTED = "pickup/collected"  # retries the step below
TIMED_OUT = "pickup/timed-out"  # retries its undo
UNDONE = "pickup/undone"  # has timed out, refunded and failed

CAUGHT = "careless/caught"  # has caught a bug in its saga, and then failed

_SHORT = timedelta(milliseconds=100)
_DECADES = timedelta(days=20_000)

_MARKERS = [
    *((one, "life:saga-signal:collected") for one in (*WAITING, SIGNAL_FIRST, CANCEL_FIRST)),
    (BROKEN, "life:saga-entered:1"),
    (ESCORTED, "life:saga-child:guard"),
    (TIMED_OUT, "durable:undoing 1"),
    (UNDONE, "durable:undone 1"),
    (CAUGHT, "life:saga-entered:1"),
]


class Shop(Desk):
    """The workflows."""

    async def pickup(self, run: Run) -> str:
        """Refunds unless the parcel is collected."""
        self._load_settings(run.workflow)
        timeout = _SHORT if run.workflow in (TIMED_OUT, UNDONE) else _DECADES
        async with Saga(run) as saga:
            saga.undo("refund", self.apply, run.workflow, "refund")
            await run.step("charge", self.apply, run.workflow, "charge")
            by = await saga.finish_on("collected", str, timeout=timeout)
            await run.step("invoice", self.apply, run.workflow, "invoice", retry=Retry.forever())
        return f"collected by {by}"

    async def escort(self, run: Run) -> str:
        """Has a child beside its wait."""
        self._load_settings(run.workflow)
        async with Saga(run) as saga, asyncio.TaskGroup() as group:
            saga.undo("refund", self.apply, run.workflow, "refund")
            await run.step("charge", self.apply, run.workflow, "charge")
            group.create_task(run.child("guard", GUARD, returns=str))
            await run.awaiting("packed", bool)
            by = await saga.finish_on("collected", str)
        return f"collected by {by}"

    async def guard(self, run: Run) -> str:
        """Waits."""
        return await run.awaiting("relieved", str)

    async def careless(self, run: Run) -> str:
        """Catches a bug outside the saga, which therefore undoes nothing."""
        with suppress(KeyError):
            async with Saga(run) as saga:
                saga.undo("refund", self.apply, run.workflow, "refund")
                await run.step("charge", self.apply, run.workflow, "charge")
                raise KeyError("address")
        raise Bug("nothing was shipped")

    def _load_settings(self, caller: str) -> None:
        if caller in self.broken:
            raise Bug("no settings")

    async def settle(self, store: Durable[Never]) -> None:
        """Runs the workflows as far as they go."""
        bodies = [workflow(one) for one in (self.pickup, self.escort, self.guard, self.careless)]
        await Worker(store, name="worker").settle(bodies)


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    shop = Shop()
    shop.errors = {(COLLECTED, "invoice"): OUTAGE, (TIMED_OUT, "refund"): OUTAGE}
    at_the_wait = *WAITING, SIGNAL_FIRST, CANCEL_FIRST, BROKEN, ESCORTED
    async with layout.open(url) as store:
        for one in *at_the_wait, COLLECTED, TIMED_OUT, UNDONE, CAUGHT:
            await start(store, one)
        await shop.settle(store)
        await asyncio.sleep(_SHORT.total_seconds())
        shop.broken = {BROKEN}
        await store.scheduler.make_due(BROKEN)
        await signal(store, ESCORTED, "packed", True)
        await signal(store, COLLECTED, "collected", "Ada")
        await shop.settle(store)

        await signal(store, SIGNAL_FIRST, "collected", "Ada")
        await cancel(store, SIGNAL_FIRST)
        await cancel(store, CANCEL_FIRST)
        await signal(store, CANCEL_FIRST, "collected", "Ada")
        await check_markers(store, _MARKERS)
        die()


if __name__ == "__main__":
    run_command(work, None)
