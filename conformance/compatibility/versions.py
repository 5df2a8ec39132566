"""Run with the code of a release: leaves runs of two versions of a workflow.

    python -m conformance.compatibility.versions COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

import asyncio
from typing import Never

from conformance.compatibility.desk import LEASE, Desk, check_markers
from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import Bug, run_command
from durable_core import Durable
from durable_flow import Workflow, workflow
from durable_flow.runtime import Run, Worker, signal, start
from durable_flow.runtime.run import current

# These wait for a signal, after parallel steps.
FIRST = "order/first"  # of version 1, which has no record
EXCLUDING = "order/excluding"  # the same, but its order of calls may have an exclusion and a gap
SECOND = "order/second"
POSTPONED = "order/postponed"  # of version 2, and has its signal, but the last worker had only 1

FAILED = "order/failed"  # of version 2, whose record is all that it has
CUT_OFF = "order/cut-off"  # the same, because its worker was killed in its first step
UNSEEN = "order/unseen"

OF_VERSION_2 = SECOND, POSTPONED, FAILED, CUT_OFF


class Shop(Desk):
    """The versions. They have the same calls, so only a record tells their runs apart."""

    async def settle(self, store: Durable[Never], *versions: int) -> None:
        """Runs a worker that has these versions."""

        def of(version: int) -> Workflow[None, int]:
            @workflow(name="order", version=version)
            async def order(run: Run) -> int:
                if run.workflow in self.broken:
                    raise Bug("no settings")
                await asyncio.gather(
                    run.step("charge", self.apply, run.workflow, "charge"),
                    run.step("pack", self.apply, run.workflow, "pack"),
                )
                await asyncio.gather(run.step("exclude", _exclude, run), run.awaiting("go", bool))
                return version

            return order

        await Worker(store, name="worker", limit=1).settle([of(one) for one in versions])


async def _exclude(run: Run) -> None:
    """Stores the exclusion, under a release that can."""
    exclude = getattr(current, "exclude_old_workers", None)
    while exclude and run.workflow == EXCLUDING and not exclude(run):  # noqa: ASYNC110
        await asyncio.sleep(0.01)


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states. The last one kills this process."""
    shop = Shop()
    shop.broken = {FAILED}
    shop.fatal = CUT_OFF, "charge"
    async with layout.open(url, lease=LEASE) as store:
        for one in FIRST, EXCLUDING:
            await start(store, one)
        await shop.settle(store, 1)
        for one in SECOND, POSTPONED, FAILED:
            await start(store, one)
        await shop.settle(store, 1, 2)
        await signal(store, POSTPONED, "go", True)
        await shop.settle(store, 1)
        await start(store, CUT_OFF)
        await shop.settle(store, 1, 2)


async def start_unseen(layout: Layout, url: str) -> None:
    """Starts the run that no worker sees."""
    async with layout.open(url) as store:
        await start(store, UNSEEN)
        await check_markers(store, [(one, "life:order:1") for one in OF_VERSION_2])


if __name__ == "__main__":
    run_command(work, None, after_kill=start_unseen)
