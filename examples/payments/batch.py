"""Runs one batch of orders, from submission to audit, while workers are killed."""

import asyncio
import time
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from pathlib import Path
from random import Random
from typing import BinaryIO, Final

from durable_flow import Failed, Finished, NotAsked, Store
from durable_flow import open as open_store
from examples.payments.bank import Bank
from examples.payments.books import Books
from examples.payments.fleet import Fleet, fleet, line_of, program
from examples.payments.ledger import Ledger
from examples.payments.orders import Plan, levels, planned
from examples.payments.shop import CLOSING, Delivery, customer, opening, payment, stocktake
from examples.payments.stores import insisted, options

WORKERS: Final = 3
KILLS: Final = 20
STALLED: Final = 35.0
"""The batch is abandoned after this many seconds without the end of an order, or a kill."""

WAIT: Final = timedelta(minutes=1)
"""The limit for opening and closing the shop, which includes the start of a worker process."""


@dataclass(frozen=True, slots=True)
class Batch:
    """The settings of a run: the store's URL, the gateway's ledger and the number of orders.

    The seed names the batch. The standard error of all its processes goes to `log`.
    """

    store: str
    ledger: Path
    orders: int
    seed: int
    log: BinaryIO

    @property
    def name(self) -> str:
        """The batch's name in the store."""
        return f"{self.seed:08x}"


@dataclass(frozen=True, slots=True)
class Done:
    """The books, and the statistics of the run."""

    books: Books
    kills: int
    passes: int
    seconds: float


async def ran(batch: Batch, progress: Callable[[dict[str, str], Fleet], object]) -> Done:
    """Run a batch, report its progress, and return the books.

    Raises: `SystemExit` if the store already has this batch.
    """
    began = time.monotonic()
    plans = planned(batch.name, batch.orders, batch.seed)
    async with (
        program(
            "examples.payments.gateway", str(batch.ledger), str(batch.seed), log=batch.log
        ) as gateway,
        open_store(batch.store, **options(batch.store)) as store,
    ):
        port = await line_of(gateway)
        async with fleet(
            WORKERS, "--store", batch.store, "--gateway", port, log=batch.log
        ) as workers:
            await opened(store, Bank(int(port)), batch.name, plans)
            outcomes = await settled(store, batch, plans, workers, progress)
            books = await insisted(lambda: closed(store, batch, plans, outcomes))
    return Done(books, workers.kills, workers.events["PassBegan"], time.monotonic() - began)


async def opened(store: Store, bank: Bank, name: str, plans: list[Plan]) -> None:
    """Stock the warehouse, open the customers' inboxes, and fund the cards."""
    if await opening.result(store, name) is not None:
        raise SystemExit(f"the store already has batch {name}: use another seed")
    await opening.start(store, name, Delivery(name, levels(plans)))
    for inbox in inboxes(plans):
        await customer.start(store, inbox)
    for plan in plans:
        await bank.top_up(plan.order.card, plan.funds)
    if not isinstance(await opening.result(store, name, wait=WAIT), Finished):
        raise SystemExit("the warehouse did not open")


def inboxes(plans: list[Plan]) -> list[str]:
    """Return the keys of the customers' workflows."""
    return sorted({plan.order.inbox for plan in plans})


async def settled(
    store: Store,
    batch: Batch,
    plans: list[Plan],
    workers: Fleet,
    progress: Callable[[dict[str, str], Fleet], object],
) -> dict[str, str]:
    """Submit the orders, and wait until all have ended or progress stalls.

    Meanwhile, run the approver and kill workers.
    """
    for plan in plans:  # before the approver runs: a signal to an unknown workflow is refused
        await insisted(partial(payment.start, store, plan.order.id, plan.order))
    arguments = (batch.store, batch.name, str(batch.orders), str(batch.seed))
    async with (
        program("examples.payments.approver", *arguments, log=batch.log),
        asyncio.TaskGroup() as group,
    ):
        killing = group.create_task(workers.kill(Random(batch.seed), KILLS))
        outcomes: dict[str, str] = {}
        until, most = time.monotonic() + STALLED, 0
        while len(outcomes) < len(plans) and time.monotonic() < until:
            await asyncio.sleep(0.5)
            # Reread all of them: a failover may lose a result, and that workflow then resumes.
            outcomes = await insisted(lambda: ended(store, [plan.order.id for plan in plans]))
            # On a slow machine, the first order may end only after the last kill.
            if (reached := len(outcomes) + workers.kills) > most:
                until, most = time.monotonic() + STALLED, reached
            progress(outcomes, workers)
        killing.cancel()
    return outcomes


async def ended(store: Store, orders: Iterable[str]) -> dict[str, str]:
    """Return the outcomes of the orders that have ended."""
    outcomes: dict[str, str] = {}
    for order in orders:
        match await payment.result(store, order):
            case Finished(outcome):
                outcomes[order] = outcome
            case Failed(reason):
                outcomes[order] = f"failed: {reason}"
            case None:
                pass
    return outcomes


async def closed(store: Store, batch: Batch, plans: list[Plan], outcomes: dict[str, str]) -> Books:
    """Close the customers' inboxes, count the stock, and assemble the books."""
    for inbox in inboxes(plans):
        with suppress(NotAsked):  # it has closed, or failed, which the audit reports
            await customer.send(store, inbox, CLOSING, once=CLOSING)
    await stocktake.start(store, batch.name, batch.name)
    count = await stocktake.result(store, batch.name, wait=WAIT)
    if not isinstance(count, Finished):
        raise SystemExit(f"the stocktake did not end: {count}")
    letters: list[str] = []
    for inbox in inboxes(plans):
        if isinstance(read := await customer.result(store, inbox, wait=WAIT), Finished):
            letters += read.value
    with closing(Ledger(batch.ledger)) as ledger:
        return Books(plans, outcomes, levels(plans), count.value, ledger.statement(), letters)
