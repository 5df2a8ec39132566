"""The orders of a batch, with their planned funds and approvals."""

from collections.abc import Mapping
from dataclasses import dataclass
from random import Random
from typing import Literal

type Answer = Literal["approved", "rejected"]

PRICES: Mapping[str, int] = {"accordion": 99_900, "banjo": 24_900, "cello": 129_900, "drum": 19_900}
CUSTOMERS = ("ada", "blaise", "carl", "david", "emmy")


@dataclass(frozen=True, slots=True)
class Order:
    """One order. `id` is the key of its workflow."""

    id: str
    batch: str
    customer: str
    sku: str
    quantity: int
    cents: int
    card: str

    @property
    def inbox(self) -> str:
        """The key of the workflow that receives the customer's notifications."""
        return f"{self.batch}-{self.customer}"


@dataclass(frozen=True, slots=True)
class Plan:
    """An order, the funds on its card, and the approver's decision, if any, with its delay."""

    order: Order
    funds: int
    answer: Answer | None
    after: float


def planned(batch: str, count: int, seed: int) -> list[Plan]:
    """Generate a batch, identically in every process."""
    return [_plan(batch, number, Random(f"{seed}/{number}")) for number in range(count)]


def _plan(batch: str, number: int, chance: Random) -> Plan:
    sku, quantity = chance.choice(list(PRICES)), chance.randint(1, 3)
    cents = quantity * PRICES[sku]
    order = Order(
        f"{batch}-{number:03}",
        batch,
        chance.choice(CUSTOMERS),
        sku,
        quantity,
        cents,
        f"card-{number:03}",
    )
    answers: tuple[Answer | None, ...] = ("approved", "rejected", None)
    (answer,) = chance.choices(answers, weights=(8, 1, 1))
    return Plan(
        order, 3 * cents if chance.random() < 0.85 else cents - 1, answer, chance.uniform(0, 4)
    )


def levels(plans: list[Plan]) -> dict[str, int]:
    """Return the stock that the batch needs, with some to spare."""
    return {
        sku: 10 + sum(plan.order.quantity for plan in plans if plan.order.sku == sku)
        for sku in PRICES
    }
