"""Run with the code of a release: leaves keys of an entity that owe calls of `then`.

    python -m conformance.compatibility.owed_calls COMMAND LAYOUT URL

work      runs the keys into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls and the messages as they are.
"""

from __future__ import annotations

from collections import defaultdict
from decimal import Decimal
from typing import Never, cast

from conformance.compatibility.contexts import CONTEXT
from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY
from conformance.compatibility.writing import Bug, die, run_command
from durable_core import Retry, SizeLimits, Store, set_limits
from durable_flow import BlockingClient, current_request, entity, workflow
from durable_flow.context import carrying, current_step
from durable_flow.runtime import Run, Worker
from durable_flow.runtime.events import Event, PassEnded

# Each key has handled "buy", which `CONTEXT` has sent.
MADE = "made"  # has made its calls, and their work is done
OWED = "owed"  # has made none, and "look" waits
PARTLY = "partly"  # has made two, and "look" waits. The inbox of its ledger is full

ENTRIES = ["first", "second", "third"]  # in that inbox. The request for the first has failed
PRICE = Decimal("9.90")


class Sales:
    """An entity, and what it calls.

    Attributes:
        done: What has run for each key.
        contexts: The context of each key's receipt.
        is_ledger_broken: Whether the first of the `ENTRIES` fails.
    """

    def __init__(self) -> None:
        self.done: dict[str, list[str]] = defaultdict(list)
        self.contexts: dict[str, dict[str, object]] = {}
        self.is_ledger_broken = False
        client = BlockingClient("memory://")

        @client.job(name="receipt", retry=Retry.forever(), free_form=True)
        async def receipt(key: str, price: object) -> None:
            step = current_step()
            assert step is not None
            self.contexts[key] = dict(step.context)
            self.done[key].append(f"receipt for {price!r}")

        @client.job(name="survey", retry=Retry.forever())
        async def survey(key: str) -> None:
            self.done[key].append("survey")

        @workflow
        async def shipment(run: Run[Never], key: str) -> None:
            await run.step("ship", self._note, key, "shipment")

        @entity
        async def ledger(_run: Run[Never], entry: str, entries: list[str]) -> None:
            if self.is_ledger_broken and entry == ENTRIES[0]:
                raise Bug
            entries.append(entry)

        @entity
        async def customer(run: Run[Never], message: str, handled: list[str]) -> int:
            request = current_request(run)
            handled.append(message)
            if message == "buy":
                request.then(receipt, request.key, PRICE)
                request.then(shipment, request.key)
                request.then(ledger, request.key, "sale")
                request.then(survey.options(delay=CENTURY), request.key)
                request.then(customer, request.key, "thank")
            return len(handled)

        self.ledger = ledger
        self.customer = customer
        self.functions = (receipt.workflow, survey.workflow, shipment, ledger, customer)

    async def settle(self, store: Store) -> None:
        """Runs what is due."""
        await Worker(store, name="worker").settle(self.functions)

    async def _note(self, key: str, work: str) -> None:
        self.done[key].append(work)


async def _buy(store: Store, sales: Sales, key: str) -> None:
    with carrying(lambda: CONTEXT):
        await sales.customer.send(store, key, "buy", once="buy")


async def _leave_partly_made_calls(store: Store, sales: Sales) -> None:
    sales.is_ledger_broken = True
    for entry in ENTRIES:
        await sales.ledger.send(store, PARTLY, entry, once=entry)
    await _buy(store, sales, PARTLY)
    await sales.customer.send(store, PARTLY, "look", once="look")
    set_limits(store, SizeLimits(messages=len(ENTRIES) - 1))
    await sales.settle(store)
    assert len(sales.done[PARTLY]) == 2
    assert await sales.customer.state(store, PARTLY) == ["buy"]


async def _die_owing_calls(store: Store, sales: Sales) -> None:
    def die_after_request(event: Event) -> None:
        if isinstance(event, PassEnded) and event.workflow == sales.customer.id(OWED, "buy"):
            die()

    await _buy(store, sales, OWED)
    await sales.customer.send(store, OWED, "look", once="look")
    worker = Worker(store, limit=1, name="worker", observer=die_after_request)
    await worker.settle(sales.functions)


async def work(layout: Layout, url: str) -> None:
    """Runs the keys into their states. The last one kills this process."""
    sales = Sales()
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await _buy(store, sales, MADE)
        await sales.settle(store)
        await _leave_partly_made_calls(store, sales)
        await _die_owing_calls(store, sales)


if __name__ == "__main__":
    run_command(work, None)
