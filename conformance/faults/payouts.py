"""The operator's workload: a parent whose child often fails, at a payment that must not repeat."""

import secrets
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from conformance.faults.workload import FULL_CARD, NAP
from durable_core import Retry
from durable_flow.runtime import Run
from examples.payments.bank import Bank, Unavailable

ONCE: Final = Retry(attempts=1, count_lost=True)


@dataclass(slots=True)
class Payout:
    """What the operator knows of a parent and its child.

    `revivals` counts the calls of `revive` for either, including those that got no reply.
    """

    key: str
    revivals: int = 0
    has_finished: bool = False

    @property
    def parent(self) -> str:
        """The parent's id."""
        return f"payroll/{self.key}"

    @property
    def child(self) -> str:
        """The child's id, which is also the reference of its payments."""
        return f"payout/{self.key}"


class PayoutWorkflows:
    """The code of the parent and the child."""

    def __init__(self, bank: Bank) -> None:
        self._bank = bank

    def named(self) -> Mapping[str, Callable[[Run[object]], Awaitable[object]]]:
        """Returns what a worker runs."""
        return {"payroll": self.payroll, "payout": self.payout}

    async def payroll(self, run: Run[object]) -> str:
        """Fails whenever its child does."""
        return await run.child("payout", await run.input(str), returns=str)

    async def payout(self, run: Run[object]) -> str:
        """Sleeps after the payment, so that a revived parent also finds its child suspended."""
        receipt = await run.step("pay", self._pay, run.workflow, retry=ONCE)
        await run.sleep("clearing", NAP)
        return receipt

    async def _pay(self, reference: str) -> str:
        """Leaves one charge in the gateway's ledger, and then fails half of the time."""
        key = secrets.token_hex(8)
        receipt = None
        while receipt is None:
            with suppress(Unavailable):
                receipt = await self._bank.charge(key, reference, FULL_CARD, 1)
        if secrets.randbelow(2):
            raise TimeoutError("the bank has not confirmed the payment")
        return receipt
