"""The workflows of the shop."""

from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from typing import Final, Literal, Protocol

from durable_core import Client
from durable_flow import Retry, Run, StepFailed, workflow
from examples.payments.bank import Declined
from examples.payments.orders import Order
from examples.payments.stock import Count, Stock

type Decision = Literal["approved", "rejected", "expired"]
type Outcome = Literal["shipped", "declined", "rejected", "expired"]

DECISIONS: tuple[Decision, ...] = ("approved", "rejected", "expired")
APPROVAL: Final = timedelta(seconds=5)
SETTLEMENT: Final = timedelta(seconds=1)
REQUEST: Final = timedelta(seconds=5)
CLOSING: Final = "closing"


class Payments(Protocol):
    """Charges and refunds. Both honour an idempotency key."""

    async def charge(self, key: str, reference: str, card: str, cents: int) -> str: ...

    async def refund(self, key: str, receipt: str) -> str: ...


@dataclass(frozen=True, slots=True)
class Shop:
    """The workflows' dependencies: the stock, the payment gateway, and the store for messages."""

    stock: Stock[object]
    bank: Payments
    store: Client


SHOP: Final = ContextVar[Shop]("shop")
"""A worker sets it before it runs. A process that only starts or signals workflows does not."""


# Without a limit, so that `StepFailed` can only mean a declined card.
@workflow(retry=Retry.forever(first=timedelta(seconds=0.2), most=timedelta(seconds=1)))
async def payment(run: Run[object], order: Order) -> Outcome:
    """Ship an order, or compensate its steps.

    It does not handle cancellation, which would leave the stock reserved and the card charged.
    `examples/saga.py` shows how to.
    """
    stock = SHOP.get().stock
    # Exactly once: the stock is in the store's database, and commits with the step's record.
    await run.transact("reserved", stock.moved(order, "free", "reserved"), object)
    outcome = await collect_payment(run, order)
    if outcome == "shipped":
        await run.transact("shipped", stock.moved(order, "reserved", "shipped"), object)
    else:
        await run.transact("released", stock.moved(order, "reserved", "free"), object)
    await run.step("told", notify, order, outcome, run.idempotency_key("told"))
    return outcome


async def collect_payment(run: Run[object], order: Order) -> Outcome:
    """Charge the card, and keep the money if the order is approved. Return the order's outcome."""
    bank = SHOP.get().bank
    # The key is the same on every pass, so the gateway can deduplicate.
    charge = (run.idempotency_key("charged"), order.id, order.card, order.cents)
    try:
        receipt = await run.step(
            "charged", bank.charge, *charge, timeout=REQUEST, failures=(Declined,)
        )
    except StepFailed:
        # The failure is recorded, so a replay comes here even if the card has funds by then.
        return "declined"
    decision = await run.awaiting("decision", as_decision, timeout=APPROVAL, default="expired")
    if decision != "approved":
        key = run.idempotency_key("refunded")
        await run.step("refunded", bank.refund, key, receipt, timeout=REQUEST)
        return decision
    await run.sleep("settled", SETTLEMENT)
    return "shipped"


def as_decision(value: object) -> Decision:
    """Parse the approver's decision, or the default after a timeout."""
    for decision in DECISIONS:
        if value == decision:
            return decision
    raise ValueError(f"not one of {', '.join(DECISIONS)}")


async def notify(order: Order, outcome: Outcome, once: str) -> None:
    """Tell the customer how an order ended."""
    await customer.send(SHOP.get().store, order.inbox, f"{order.id} {outcome}", once=once)


@workflow(retry=Retry())
async def customer(run: Run) -> list[str]:
    """Collect the customer's notifications until the shop closes."""
    letters: list[str] = []
    after: str | None = None
    while True:
        for entry in await run.receive(f"read after {after}", str, after=after):
            if entry.value == CLOSING:
                return letters
            letters.append(entry.value)
            after = entry.key


@dataclass(frozen=True, slots=True)
class Delivery:
    """The initial stock of a batch, by article."""

    batch: str
    levels: Mapping[str, int]


@workflow(retry=Retry())
async def opening(run: Run[object], delivery: Delivery) -> None:
    """Stock the warehouse."""
    await run.transact("opened", SHOP.get().stock.opened(delivery.batch, delivery.levels), object)


@workflow(retry=Retry())
async def stocktake(run: Run[object], batch: str) -> Count:
    """Count the stock."""
    return await run.transact("counted", SHOP.get().stock.counted(batch), Count)
