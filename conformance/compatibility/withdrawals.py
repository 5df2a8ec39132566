"""Run with the code of a release: leaves jobs that are withdrawn, cancelled or run again.

    python -m conformance.compatibility.withdrawals COMMAND LAYOUT URL

work      runs them into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the name and the arguments of the job as they are.
"""

from __future__ import annotations

import asyncio
from datetime import timedelta
from typing import cast

from conformance.compatibility.jobs import client_of
from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import Retry, Store
from durable_flow import BlockingClient, Snooze
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, checkpoint, last_checkpoint

# The keys of the jobs, which are also their arguments.
WITHDRAWN = "withdrawn"  # has ended
JUST_WITHDRAWN = "just-withdrawn"  # no worker has seen that
CANCELLED = "cancelled"  # in `OTHER_QUEUE`, after a checkpoint
RERUN = "rerun"  # was cancelled after a checkpoint, and no worker has seen `rerun`
HELD = "held"  # has only met a limit of 0
TRIED = "tried"  # the same after a failure that has left no attempt

OTHER_QUEUE = "printers"
PAGE = 7  # the checkpoint

_DECADES = timedelta(days=365 * 30)


class Printer:
    """The job, which returns its last checkpoint.

    Attributes:
        printed: The key of each job that has returned.
        is_jammed: Whether a job saves a checkpoint and snoozes instead.
        slots: The number of the limit, or `None` if it cannot be looked up.
    """

    def __init__(self, client: BlockingClient) -> None:
        self.printed: list[str] = []
        self.is_jammed = False
        self.slots: int | None = 10

        @client.job(name="label", retry=Retry.forever(), limit=self._limit)
        async def label(key: str) -> int | None:
            if self.is_jammed:
                await checkpoint(PAGE)
                raise Snooze(_DECADES)
            self.printed.append(key)
            return last_checkpoint(int)

        self.label = label

    def _limit(self, key: str) -> Limit:
        if self.slots is None:
            raise ConnectionError("the settings are unavailable")
        return Limit("printer", at_once=self.slots)

    async def settle(self, store: Store) -> None:
        """Runs the jobs of the store's queue as far as they go."""
        await Worker(store, name="worker").settle([self.label.workflow])


async def _enqueue(printer: Printer, key: str, queue: str | None = None) -> None:
    await printer.label.options(key=key, queue=queue).adelay(key)


async def _cancel_after_checkpoint(store: Store, printer: Printer, key: str, queue: str) -> None:
    await _enqueue(printer, key, queue)
    await printer.settle(store)
    await asyncio.to_thread(printer.label.handle(key).cancel)
    await printer.settle(store)


async def _hold_at_closed_limit(store: Store, printer: Printer) -> None:
    await _enqueue(printer, TRIED)
    printer.slots = None
    await printer.settle(store)
    printer.slots = 0
    await store.scheduler.make_due(printer.label.handle(TRIED).id)
    await _enqueue(printer, HELD)
    await printer.settle(store)


async def work(layout: Layout, url: str) -> None:
    """Runs the jobs into their states, and kills this process."""
    printer = Printer(client_of(layout, url))
    printer.is_jammed = True
    async with layout.open(url) as opened, layout.open(url, OTHER_QUEUE) as other:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await _enqueue(printer, WITHDRAWN)
        await printer.label.handle(WITHDRAWN).awithdraw()
        await _cancel_after_checkpoint(store, printer, RERUN, "default")
        await _cancel_after_checkpoint(cast("Store", other), printer, CANCELLED, OTHER_QUEUE)
        await _hold_at_closed_limit(store, printer)

        await _enqueue(printer, JUST_WITHDRAWN)
        await printer.label.handle(JUST_WITHDRAWN).awithdraw()
        await asyncio.to_thread(printer.label.handle(RERUN).rerun)
        die()


if __name__ == "__main__":
    run_command(work, None)
