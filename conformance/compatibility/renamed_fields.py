"""Run with the code of a release: leaves keys of an entity before and after a rename.

    python -m conformance.compatibility.renamed_fields COMMAND LAYOUT URL

work      runs the keys into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the states and the messages as they are.
"""

from dataclasses import dataclass, field
from typing import cast

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import Store
from durable_flow import CurrentRequest, entity
from durable_flow.runtime import Worker, status

# Each has booked 5 with the former code.
UNTOUCHED = "untouched"  # has only the former names
RENAMED = "renamed"  # has then booked 7 with the renamed fields
HELD_UP = "held-up"  # its request for 7 retries, under code that did not declare the renames


@dataclass
class FormerBooking:
    """An item of `FormerWallet`."""

    cents: int


@dataclass
class FormerWallet:
    """The state before the rename."""

    cents: int = 0
    note: str = ""
    bookings: list[FormerBooking] = field(default_factory=list[FormerBooking])


@dataclass
class Booking:
    """An item of `Wallet`."""

    amount: int = 0


@dataclass
class Wallet:
    """The state after the rename."""

    balance: int = 0
    bookings: list[Booking] = field(default_factory=list[Booking])


@entity(name="wallet", steps=False)
def former_wallet(request: CurrentRequest, cents: int, state: FormerWallet) -> None:
    """Books with the former names."""
    state.cents += cents
    state.note = "welcome"
    state.bookings.append(FormerBooking(cents))


def _book(request: CurrentRequest, amount: int, state: Wallet) -> None:
    state.balance += amount
    state.bookings.append(Booking(amount))


_RENAMES = {"cents": "balance", "bookings.*.cents": "amount"}

wallet = entity(name="wallet", steps=False, renamed=_RENAMES, removed=["note"])(_book)
_undeclared_wallet = entity(name="wallet", steps=False)(_book)


async def work(layout: Layout, url: str) -> None:
    """Runs the keys into their states, and kills this process."""
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        for key in UNTOUCHED, RENAMED, HELD_UP:
            await former_wallet.send(store, key, 5, once="first")
        await Worker(store, name="worker").settle([former_wallet])

        await wallet.send(store, RENAMED, 7, once="second")
        await Worker(store, name="worker").settle([wallet])

        await wallet.send(store, HELD_UP, 7, once="second")
        await Worker(store, name="worker").settle([_undeclared_wallet])
        request = await status(store, wallet.id(HELD_UP, "second"))
        assert request is not None
        assert "declare renamed=" in (request.reason or ""), request
        die()


if __name__ == "__main__":
    run_command(work, None)
