"""Run with the code of a release: leaves held workflows, and forced retries of them.

    python -m conformance.compatibility.held_runs COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

import asyncio
from typing import cast

from conformance.compatibility.desk import LEASE, Desk, check_markers
from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import Store
from durable_flow.runtime import Run, Worker, revive, signal, start, status

# Each has saved "charge", which a deploy has renamed to "bill".
RENAMED = "order/renamed"  # is held with `HistoryLeft`
FORCED = "order/forced"  # has billed after a forced retry, and waits
FORCED_UNSEEN = "order/forced-unseen"  # no worker has seen its forced retry

ABANDONING = "freight/abandoning"  # is held with `ChildAbandoned`
TRUCK = "truck/1"  # its child
LATE = "letter/late"  # is held with `LateStep`

HOLDS = {RENAMED: "HistoryLeft", ABANDONING: "ChildAbandoned", LATE: "LateStep"}


class Shop(Desk):
    """The workflows.

    Attributes:
        payment: The name of an order's payment.
        is_mended: Whether the code of a freight and a letter is free of its mistake.
    """

    payment = "charge"
    is_mended = False

    async def order(self, run: Run) -> str:
        """Pays, and ships after a signal. Its first step has a step inside."""
        await run.step("pack", self._pack, run)
        await run.step(self.payment, self.apply, run.workflow, self.payment)
        await run.awaiting("go", bool)
        return await run.step("ship", self.apply, run.workflow, "ship")

    async def _pack(self, run: Run) -> None:
        await run.step("wrap", self.apply, run.workflow, "wrap")

    async def freight(self, run: Run) -> str:
        """Stops waiting for its child after a signal."""
        if self.is_mended:
            child = run.child("truck", TRUCK, returns=str, cancellable=True)
        else:
            child = run.child("truck", TRUCK, returns=str)
        waiting = asyncio.ensure_future(child)
        await run.awaiting("too late", bool)
        waiting.cancel()
        await asyncio.wait([waiting])
        return await run.step("refund", self.apply, run.workflow, "refund")

    async def truck(self, run: Run) -> str:
        """Waits for its driver."""
        return await run.awaiting("driver", str)

    async def letter(self, run: Run) -> str:
        """Posts in a task."""

        async def post() -> None:
            await run.step("print", self.apply, run.workflow, "print")
            await run.step("post", self.apply, run.workflow, "post")

        posting = asyncio.create_task(post())
        await (posting if self.is_mended else asyncio.sleep(0))
        return "posted"

    async def settle(self, store: Store) -> None:
        """Runs what is due."""
        functions = [self.order, self.freight, self.truck, self.letter]
        await Worker(store, name="worker", limit=1).settle(functions)


async def reason_of(store: Store, workflow: str) -> str:
    """Returns the class of the error that a workflow is listed with."""
    listed = await status(store, workflow)
    assert listed is not None
    return (listed.reason or "").partition(":")[0]


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    shop = Shop()
    async with layout.open(url, lease=LEASE) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        for one in RENAMED, FORCED, FORCED_UNSEEN, ABANDONING, LATE:
            await start(store, one)
        await shop.settle(store)

        shop.payment = "bill"
        await signal(store, ABANDONING, "too late", True)
        for one in RENAMED, FORCED, FORCED_UNSEEN:
            await store.scheduler.make_due(one)
        await shop.settle(store)
        await revive(store, FORCED, force=True)
        await shop.settle(store)
        await revive(store, FORCED_UNSEEN, force=True)

        assert {one: await reason_of(store, one) for one in HOLDS} == HOLDS
        await check_markers(store, [(FORCED, "bill"), (RENAMED, "life:in-handler:wrap")])
        die()


if __name__ == "__main__":
    run_command(work, None)
