"""Run with the code of a release: leaves jobs in every state in a store.

    python -m conformance.compatibility.jobs COMMAND LAYOUT URL

work      runs them, until it is killed inside a job
report    prints what the release reads from the store

The fixtures hold their names and arguments: leave the existing jobs as they are.
"""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Never

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, SOON
from conformance.compatibility.writing import die, run_command, until_waiting
from durable_core import Durable, Retry
from durable_flow.blocking import BlockingClient
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker
from durable_flow.schedule import trigger

WAITERS = ["c", "a", "b"]  # in the order in which they asked
EVERY_MINUTE = "* * * * *"


@dataclass(frozen=True)
class Invoice:
    """An argument and a result that are not JSON."""

    amount: Decimal
    due: datetime


INVOICE = Invoice(Decimal("19.90"), datetime(2031, 5, 1, 12, tzinfo=UTC))


class Jobs:
    """The jobs, for the release that writes a fixture (`old`) or its reader."""

    def __init__(self, client: BlockingClient, *, old: bool) -> None:
        self.ran: list[str] = []
        self.is_stalled = asyncio.Event()
        who = "old" if old else "new"
        backoff = 2 * SOON if old else CENTURY

        @client.job(name="mail")
        def mail(to: str, invoice: Invoice, *, copies: int = 1) -> tuple[str, Invoice, int]:
            self.ran.append(f"mail {to}")
            return who, invoice, copies

        def charge(card: str) -> str:
            if old:
                raise ConnectionError("the bank is closed")
            self.ran.append(f"charge {card}")
            return who

        def limit_of(tenant: str) -> Limit:
            return Limit(f"exports of {tenant}", at_once=1)

        @client.job(name="export", limit=limit_of)
        async def export(tenant: str, part: str) -> str:
            if old:
                self.is_stalled.set()
                await asyncio.Event().wait()
            self.ran.append(f"export {tenant} {part}")
            return who

        @client.job(name="tidy", cron=EVERY_MINUTE, overlap="skip")
        def tidy() -> str:
            return who

        self.mail, self.export, self.tidy = mail, export, tidy
        self.charge_once = client.job(charge, name="charge-once")
        self.charge = client.job(charge, name="charge", retry=Retry(backoff, backoff, attempts=2))

    def bodies(self) -> dict[str, Callable[[Run[Never]], Awaitable[object]]]:
        """Returns their workflows by name."""
        jobs = self.mail, self.charge_once, self.charge, self.export, self.tidy
        return {job.workflow_name: job.workflow for job in jobs}


def client_of(layout: Layout, url: str) -> BlockingClient:
    """Returns the client that declares and enqueues the jobs."""
    return BlockingClient(url, **layout.options)


async def _declare_schedules(durable: Durable[Never], jobs: Jobs) -> None:
    """Does what the worker command of the release does when it starts."""
    crons = importlib.import_module("durable_flow.jobs._cron")
    await crons.apply_crons(durable, jobs.bodies().values(), "default")


async def work(layout: Layout, url: str) -> None:
    """Runs jobs into their states, and kills this process."""
    jobs = Jobs(client_of(layout, url), old=True)
    async with layout.open(url, lease=SOON) as durable:
        worker = Worker(durable, name="old worker")
        await _declare_schedules(durable, jobs)
        await trigger(durable, "tidy")
        await jobs.mail.options(key="finished").adelay("finished", INVOICE)
        await jobs.charge_once.options(key="failed").adelay("failed")
        await jobs.charge.options(key="retrying").adelay("retrying")
        await worker.settle(jobs.bodies())

        async with worker.running(jobs.bodies()):
            await jobs.export.options(key="killed").adelay("acme", "killed")
            await jobs.is_stalled.wait()
            for part in WAITERS:
                handle = await jobs.export.options(key=part).adelay("acme", part)
                await until_waiting(durable, handle.id)
            die()


async def enqueue(layout: Layout, url: str) -> None:
    """Enqueues jobs while no worker runs."""
    client = client_of(layout, url)
    mail = Jobs(client, old=True).mail
    await mail.options(key="waiting", tags={"customer": 7}).adelay("waiting", INVOICE, copies=2)
    await mail.options(key="overdue", delay=SOON).adelay("overdue", INVOICE)
    await mail.options(key="distant", delay=CENTURY).adelay("distant", INVOICE)
    cancelled = await mail.options(key="cancelled").adelay("cancelled", INVOICE)
    await asyncio.to_thread(cancelled.cancel, "sent by mistake")
    await asyncio.to_thread(client.close)


if __name__ == "__main__":
    run_command(work, None, enqueue)
