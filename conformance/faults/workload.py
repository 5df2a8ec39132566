"""The workload: money transfers.

A transfer holds money, charges a card, waits for an answer and for letters, and pays or gives
everything back.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict, dataclass
from datetime import timedelta
from random import Random
from typing import Final

from durable_core import StepFailed
from durable_core.errors import OutcomeUnknown
from durable_flow.runtime import Run
from examples.payments.bank import Bank, Declined

FULL_CARD: Final = "full"
EMPTY_CARD: Final = "empty"
NAP: Final = timedelta(seconds=0.3)
HEAD_START: Final = timedelta(seconds=0.05)
PATIENCE: Final = timedelta(seconds=2)

type Move[E] = Callable[[str, str, str, int], E]
"""Gives an effect that moves money in the store's own database: whose transfer, from where, to
where, how many cents.
"""


@dataclass(frozen=True, slots=True)
class Transfer:
    """What one life of a workflow has to do.

    `answer` is what the customer will say: "yes", "no", or nothing at all. `letters` is how many
    messages the workflow gets. The last life is the one that is not deleted.
    """

    workflow: str
    life: int
    cents: int
    card: str
    answer: str
    letters: int
    last: bool

    @property
    def name(self) -> str:
        """What the ledgers call it.

        A deleted workflow lives again under the same id, and its money must not be mixed up.
        """
        return f"{self.workflow}#{self.life}"


def transfer_of(value: object) -> Transfer:
    """Read a transfer back from the store."""
    match value:
        case {
            "workflow": str(workflow),
            "life": int(life),
            "cents": int(cents),
            "card": str(card),
            "answer": str(answer),
            "letters": int(letters),
            "last": bool(last),
        }:
            return Transfer(workflow, life, cents, card, answer, letters, last)
        case _:
            raise ValueError("not a transfer")


def stored(transfer: Transfer) -> dict[str, object]:
    """Give what the workflow is started with."""
    return asdict(transfer)


def planned(seed: int, number: int) -> list[Transfer]:
    """Give the lives of one workflow: mostly one, sometimes a deleted one and a second one."""
    chance = Random(f"{seed}/{number}")
    lives = 2 if chance.random() < 0.2 else 1
    return [
        Transfer(
            workflow=f"transfer/{seed}/{number}",
            life=life,
            cents=chance.randint(1, 9_999),
            card=chance.choices((FULL_CARD, EMPTY_CARD), (9, 1))[0],
            answer=chance.choices(("yes", "no", ""), (8, 1, 1))[0],
            letters=chance.randint(0, 3),
            last=life == lives,
        )
        for life in range(1, lives + 1)
    ]


class Bodies[E]:
    """The code of the workflows.

    Odd releases do one thing more than even ones, and both work on the same workflows.
    """

    def __init__(self, move: Move[E], bank: Bank, release: int) -> None:
        self._move, self._bank, self._release = move, bank, release

    def named(self) -> Mapping[str, Callable[[Run[E]], Awaitable[object]]]:
        """Give what a worker runs."""
        return {"transfer": self.transfer}

    async def transfer(self, run: Run[E]) -> dict[str, object]:
        """Do a transfer. The fee is due however it ends, so it is taken in a `finally`."""
        transfer = await run.input(transfer_of)
        await self._moved(run, transfer, "hold", "customer", "held")
        try:
            async with asyncio.TaskGroup() as group:
                read = group.create_task(self._letters(run, transfer))
                wire = group.create_task(self._wired(run, transfer))
                end = group.create_task(self._decided(run, transfer))
                raced = group.create_task(self._raced(run, transfer))
            if self._release % 2:
                await run.now("audited")
            return {
                "end": end.result(),
                "wire": wire.result(),
                "read": read.result(),
                "winner": raced.result(),
            }
        finally:
            await run.step(
                "fee", self._bank.charge, *self._charge(run, transfer, "fee"), returns=str
            )

    async def _decided(self, run: Run[E], transfer: Transfer) -> str:
        await run.sleep("nap", NAP)
        try:
            charge = self._charge(run, transfer, "charge")
            receipt = await run.step(
                "charge", self._bank.charge, *charge, returns=str, failures=(Declined,)
            )
        except StepFailed:
            await self._moved(run, transfer, "give back", "held", "customer")
            return "declined"
        answer = await run.awaiting("answer", str, timeout=PATIENCE, default="late")
        if answer == "yes":
            await self._moved(run, transfer, "pay", "held", "shop")
        else:
            await run.step(
                "refund",
                self._bank.refund,
                f"{run.idempotency_key('refund')}/{transfer.life}",
                receipt,
                returns=str,
            )
            await self._moved(run, transfer, "give back", "held", "customer")
        return answer

    async def _raced(self, run: Run[E], transfer: Transfer) -> str:
        """Race a step against a timer, and book the winner.

        Both end sooner or later, so a replay has both results.
        """
        seconds = transfer.cents % 4 * HEAD_START.total_seconds()
        quote = asyncio.create_task(run.step("quote", asyncio.sleep, seconds, returns=object))
        timer = asyncio.create_task(run.sleep("quote deadline", HEAD_START))
        done, _ = await asyncio.wait([quote, timer], return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()
        winner = "quote" if quote.done() else "timer"
        await self._moved(run, transfer, f"{winner} won", "prize", winner)
        await quote
        await timer
        return winner

    async def _letters(self, run: Run[E], transfer: Transfer) -> list[int]:
        read = list[int]()
        after = None
        while len(read) < transfer.letters:
            entries = await run.receive(f"letters after {len(read)}", int, after=after)
            read += [entry.value for entry in entries]
            after = entries[-1].key
        return read

    async def _wired(self, run: Run[E], transfer: Transfer) -> str:
        """Pay a bank without idempotency keys, at most once: each request has its own key."""
        wire = secrets.token_hex(8), f"{transfer.name} wire", FULL_CARD, 1
        try:
            await run.step("wire", self._bank.charge, *wire, returns=str, at_most_once=True)
        except OutcomeUnknown:
            return "unknown"
        return "done"

    async def _moved(
        self, run: Run[E], transfer: Transfer, key: str, source: str, target: str
    ) -> None:
        await run.transact(key, self._move(transfer.name, source, target, transfer.cents), object)

    def _charge(self, run: Run[E], transfer: Transfer, key: str) -> tuple[str, str, str, int]:
        card = transfer.card if key == "charge" else FULL_CARD
        return (
            f"{run.idempotency_key(key)}/{transfer.life}",
            f"{transfer.name} {key}",
            card,
            transfer.cents,
        )


@dataclass(frozen=True, slots=True)
class Ended:
    """What a transfer says of itself."""

    end: str
    wire: str
    read: list[int]
    winner: str
