"""The workflows of the shop."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Final, Generic, Literal, Protocol, TypeAlias, TypeVar

from durable_core import Client, Run, StepFailed
from examples.payments.bank import Declined
from examples.payments.orders import Order, as_order
from examples.payments.stock import Stock

E = TypeVar("E")
Decision: TypeAlias = Literal["approved", "rejected", "expired"]
Outcome: TypeAlias = Literal["shipped", "declined", "rejected", "expired"]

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
class Shop(Generic[E]):
    """The workflows' dependencies: the stock, the payment gateway, and a client for messages."""

    stock: Stock[E]
    bank: Payments
    client: Client

    def bodies(self) -> Mapping[str, Callable[[Run[E]], Awaitable[object]]]:
        """Return the workflow functions by id prefix."""
        return {
            "payment": self.payment,
            "customer": customer,
            "opening": self.opening,
            "stocktake": self.stocktake,
        }

    async def payment(self, run: Run[E]) -> Outcome:
        """Ship an order, or compensate its steps.

        It does not handle cancellation, which would leave the stock reserved and the card charged.
        `examples/saga.py` shows how to.
        """
        order = await run.input(as_order)
        # Exactly once: the stock is in the store's database, and commits with the step's record.
        await run.transact("reserved", self.stock.moved(order, "free", "reserved"), object)
        try:
            receipt = await self._charged(run, order)
        except StepFailed:
            # The failure is recorded, so a replay comes here even if the card has funds by then.
            return await self._undone(run, order, "declined")
        decision = await run.awaiting("decision", as_decision, timeout=APPROVAL, default="expired")
        if decision != "approved":
            await run.step(
                "refunded",
                self.bank.refund,
                run.idempotency_key("refunded"),
                receipt,
                returns=str,
                timeout=REQUEST,
            )
            return await self._undone(run, order, decision)
        await run.sleep("settled", SETTLEMENT)
        await run.transact("shipped", self.stock.moved(order, "reserved", "shipped"), object)
        return await self._told(run, order, "shipped")

    async def _charged(self, run: Run[E], order: Order) -> str:
        # The key is the same on every pass, so the gateway can deduplicate.
        key = run.idempotency_key("charged")
        arguments = (key, order.id, order.card, order.cents)
        return await run.step(
            "charged",
            self.bank.charge,
            *arguments,
            returns=str,
            timeout=REQUEST,
            failures=(Declined,),
        )

    async def _undone(self, run: Run[E], order: Order, outcome: Outcome) -> Outcome:
        await run.transact("released", self.stock.moved(order, "reserved", "free"), object)
        return await self._told(run, order, outcome)

    async def _told(self, run: Run[E], order: Order, outcome: Outcome) -> Outcome:
        await run.step(
            "told", self._tell, order.inbox, f"{order.id} {outcome}", run.idempotency_key("told")
        )
        return outcome

    async def _tell(self, inbox: str, text: str, once: str) -> None:
        await self.client.deliver(inbox, text, once=once)

    async def opening(self, run: Run[E]) -> None:
        """Stock the warehouse."""
        levels = await run.input(dict[str, int])
        await run.transact("opened", self.stock.opened(_batch(run), levels), object)

    async def stocktake(self, run: Run[E]) -> object:
        """Count the stock."""
        await run.input(object)
        return await run.transact("counted", self.stock.counted(_batch(run)), lambda count: count)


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


def as_decision(value: object) -> Decision:
    """Parse the approver's decision, or the default after a timeout."""
    for decision in DECISIONS:
        if value == decision:
            return decision
    raise ValueError(f"not one of {', '.join(DECISIONS)}")


def _batch(run: Run[E]) -> str:
    return run.workflow.partition("/")[2]
