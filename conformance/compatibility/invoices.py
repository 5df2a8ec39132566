"""Run with the code of a release: leaves waiting jobs that read the key which has enqueued them.

    python -m conformance.compatibility.invoices COMMAND LAYOUT URL

work      runs the keys into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls and the messages as they are.
"""

from __future__ import annotations

from itertools import product
from typing import cast

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import SOON
from conformance.compatibility.writing import die, run_command
from durable_core import Retry, Store
from durable_flow import BlockingClient, CurrentRequest, current_store, entity
from durable_flow.runtime import Worker
from durable_flow.runtime.events import Event, PassEnded

# The key of an invoice has one word from each of these lists. Each has handled "approved".
KINDS = ["bare", "keyed", "counted", "long" * 55]  # `key=`, `count_lost`, and over 200 bytes
STAGES = ["retrying", "new"]  # of its job
FATES = ["wanted", "withdrawn"]  # no worker has seen the message "withdrawn"

NUMBERS = [" ".join(words) for words in product(KINDS, STAGES, FATES)]
WITHDRAWN = [number for number in NUMBERS if number.endswith(" withdrawn")]


class Office:
    """The entity, whose state lists its messages, and its jobs.

    Attributes:
        paid: The key of each payment.
        is_offline: Whether a job fails before it reads the state.
    """

    def __init__(self) -> None:
        self.paid: list[str] = []
        self.is_offline = False
        client = BlockingClient("memory://")

        @client.job(name="pay", retry=Retry.forever())
        async def pay(number: str) -> None:
            await self._pay(number)

        @client.job(name="pay_counted", retry=Retry(attempts=100, count_lost=True))
        async def pay_counted(number: str) -> None:
            await self._pay(number)

        @entity(steps=False)
        def invoice(request: CurrentRequest, event: str, events: list[str]) -> None:
            events.append(event)
            if event != "approved":
                return
            if request.key.startswith("keyed "):
                request.then(pay.options(key=request.key), request.key)
            elif request.key.startswith("counted "):
                request.then(pay_counted, request.key)
            else:
                request.then(pay, request.key)

        self.invoice = invoice
        self.functions = (invoice, pay.workflow, pay_counted.workflow)

    async def _pay(self, number: str) -> None:
        if self.is_offline:
            raise ConnectionError("the office is offline")
        is_wanted = "withdrawn" not in await self.invoice.state(current_store(), number)
        if is_wanted:
            self.paid.append(number)
        report = "paid" if is_wanted else "not paid"
        await self.invoice.send(current_store(), number, report, once="result")


async def _approve(store: Store, office: Office, stage: str) -> set[str]:
    """Returns the ids of the requests."""
    numbers = [number for number in NUMBERS if f" {stage} " in number]
    for number in numbers:
        await office.invoice.send(store, number, "approved", once="approved")
    return {office.invoice.id(number, "approved") for number in numbers}


async def work(layout: Layout, url: str) -> None:
    """Runs the keys into their states, and kills this process before the new jobs begin."""
    office = Office()
    office.is_offline = True
    async with layout.open(url, lease=SOON) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await _approve(store, office, "retrying")
        await Worker(store, name="worker").settle(office.functions)
        requests = await _approve(store, office, "new")

        def drain_after_requests(event: Event) -> None:
            if isinstance(event, PassEnded):
                requests.discard(event.workflow)
            if not requests:
                worker.drain()

        worker = Worker(store, limit=1, name="worker", observer=drain_after_requests)
        await worker.settle(office.functions)
        die()


async def withdraw(layout: Layout, url: str) -> None:
    """Sends messages while no worker runs, so that the new jobs are due before their keys."""
    invoice = Office().invoice
    async with layout.open(url) as store:
        for number in WITHDRAWN:
            await invoice.send(cast("Store", store), number, "withdrawn", once="withdrawn")


if __name__ == "__main__":
    run_command(work, None, withdraw)
