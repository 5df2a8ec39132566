"""Run with the code of a release: leaves jobs with a `waiting_key`, and with an `on_failure`.

    python -m conformance.compatibility.reruns COMMAND LAYOUT URL

work      runs them, until it is killed between the failure of a job and its handler
report    prints what the release reads from the store

The fixtures hold their names and arguments: leave the existing jobs as they are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Never

from conformance.compatibility.jobs import INVOICE, Invoice, client_of
from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, SOON
from conformance.compatibility.writing import die, run_command
from durable_core import Failed, GiveUp, Retry
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker
from durable_flow.runtime.events import Event, GaveUp


class Reruns:
    """The jobs, for the release that writes a fixture (`old`) or its reader.

    Attributes:
        indexed: The arguments of each run of `reindex`.
        handled: The arguments of each call of the `on_failure` of `verify`.
    """

    def __init__(self, client: BlockingClient, *, old: bool) -> None:
        self.indexed: list[tuple[str, int]] = []
        self.handled: list[tuple[str, Failed, Invoice]] = []
        self.stalled: asyncio.Queue[str] = asyncio.Queue()
        backoff = 2 * SOON if old else CENTURY

        async def meet_fate(fate: str) -> None:
            if old and fate == "killed":
                self.stalled.put_nowait(fate)
                await asyncio.Event().wait()
            if old and fate == "retrying":
                raise ConnectionError("the index is closed")
            if old and fate == "failed":
                raise GiveUp("the index is full")

        @client.job(name="reindex", retry=Retry(backoff, backoff, attempts=2))
        async def reindex(fate: str, change: int) -> int:
            await meet_fate(fate)
            self.indexed.append((fate, change))
            return change

        async def lock_account(failed: Failed, fate: str, invoice: Invoice) -> None:
            await meet_fate(fate)
            self.handled.append((fate, failed, invoice))

        @client.job(name="verify", on_failure=lock_account)
        async def verify(fate: str, invoice: Invoice) -> None:
            raise ValueError(f"{fate} owes {invoice.amount}")

        self.reindex, self.verify = reindex, verify

    def bodies(self) -> dict[str, Callable[[Run[Never]], Awaitable[object]]]:
        """Returns their workflows by name."""
        return {job.workflow_name: job.workflow for job in (self.reindex, self.verify)}

    async def request_index(self, fate: str, *changes: int) -> None:
        """Enqueues `reindex` once for each change, with the fate as its `waiting_key`."""
        for change in changes:
            await self.reindex.options(waiting_key=fate).adelay(fate, change)

    async def request_check(self, fate: str) -> None:
        """Enqueues `verify`, with the fate as its key."""
        await self.verify.options(key=fate).adelay(fate, INVOICE)


def _die_before_handler(event: Event) -> None:
    if isinstance(event, GaveUp) and event.workflow == "verify/pending":
        die()


async def work(layout: Layout, url: str) -> None:
    """Runs jobs into their states, and kills this process."""
    jobs = Reruns(client_of(layout, url), old=True)
    async with layout.open(url, lease=SOON) as store:
        worker = Worker(store, name="old worker", observer=_die_before_handler)
        for fate in "finished", "retrying", "failed":
            await jobs.request_index(fate, 1)
        await jobs.request_check("handled")
        await worker.settle(jobs.bodies())
        await jobs.request_index("retrying", 2, 3)

        async with worker.running(jobs.bodies()):
            await jobs.request_index("killed", 1)
            await jobs.stalled.get()
            await jobs.request_index("killed", 2, 3)
            await jobs.request_check("killed")
            await jobs.stalled.get()
            await jobs.request_check("pending")
            await asyncio.Event().wait()


async def enqueue(layout: Layout, url: str) -> None:
    """Enqueues jobs while no worker runs."""
    client = client_of(layout, url)
    jobs = Reruns(client, old=True)
    await jobs.request_index("waiting", 1, 2)
    await jobs.reindex.options(waiting_key="overdue", delay=SOON).adelay("overdue", 1)
    await jobs.request_check("cancelled")
    await asyncio.to_thread(jobs.verify.handle("cancelled").cancel, "sent by mistake")
    await asyncio.to_thread(client.close)


if __name__ == "__main__":
    run_command(work, None, enqueue)
