"""The saga's workload: purchases that often fail, while an operator retries and cancels them.

A purchase ships one parcel itself and two through children, each in a transaction of the store.
Its refund notes how many have shipped by then, so a later one shows in the count.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Final

from conformance.faults.workload import FULL_CARD, NAP, Move
from durable_core import Durable, GiveUp, Retry
from durable_flow.runtime import Run
from durable_flow.saga import Saga
from examples.payments.bank import Bank

SOON: Final = Retry(first=NAP, most=NAP, attempts=3)


@dataclass(slots=True)
class Purchase:
    """What the operator knows of a purchase. `end` is "shipped", "cancelled", or empty."""

    workflow: str
    end: str = ""

    @property
    def members(self) -> list[str]:
        """The ids of the purchase and its children."""
        return [self.workflow, *(f"parcel/{self.workflow}/{item}" for item in "ab")]


class SagaWorkflows:
    """The code of a purchase and its parcels. A deploy adds an undo.

    None removes it, because an undo that is owed keeps failing until the code declares it again.
    """

    def __init__(
        self, store: Durable[object], move: Move[object], bank: Bank, release: int
    ) -> None:
        self._store, self._move, self._bank, self._release = store, move, bank, release

    def named(self) -> Mapping[str, Callable[[Run[object]], Awaitable[object]]]:
        """Returns what a worker runs."""
        return {"purchase": self.purchase, "parcel": self.parcel}

    async def purchase(self, run: Run[object]) -> None:
        """Fails with `Undone`, so that the operator has something to retry."""
        purchase = Purchase(run.workflow)
        async with Saga(run) as saga:
            if self._release > 1:
                saga.undo("unpack", self._pack, retry=SOON)
            saga.undo("refund", self._refund, purchase, retry=SOON)
            await run.step("charge", self._book, f"{run.workflow} charge", 1, retry=SOON)
            children = (run.child(one, one, returns=object) for one in purchase.members[1:])
            await asyncio.gather(self.parcel(run), *children)

    async def parcel(self, run: Run[object]) -> None:
        """Packs, which may fail, and ships."""
        await run.step("pack", self._pack, retry=SOON)
        await run.sleep("pickup", NAP)
        await run.transact("ship", self._move(f"{run.workflow}#1", "shelf", "shipped", 1), object)

    async def _pack(self) -> None:
        chance = secrets.randbelow(10)
        if chance == 0:
            raise GiveUp("it is broken")
        if chance < 5:
            raise ConnectionError("the warehouse does not answer")

    async def _refund(self, purchase: Purchase) -> None:
        load = self._store.checkpointer.load
        shipped = sum(["ship" in await load(member) for member in purchase.members])
        await self._book(f"{purchase.workflow} refund", 1 + shipped)

    async def _book(self, reference: str, cents: int) -> None:
        await self._bank.charge(reference, reference, FULL_CARD, cents)
