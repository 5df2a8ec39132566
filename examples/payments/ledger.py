"""The payment gateway's ledger, in a file that no workflow writes to."""

import sqlite3
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

_SCHEMA = """
CREATE TABLE card (name TEXT PRIMARY KEY, cents INTEGER);
CREATE TABLE charge (
    receipt INTEGER PRIMARY KEY, key TEXT, reference TEXT, card TEXT, cents INTEGER
);
CREATE TABLE refund (receipt INTEGER PRIMARY KEY, key TEXT, charge INTEGER);
CREATE TABLE repeat (key TEXT);
"""


@dataclass(frozen=True, slots=True)
class Charge:
    """A charge for a reference, and the number of its refunds."""

    reference: str
    cents: int
    refunds: int


@dataclass(frozen=True, slots=True)
class Statement:
    """All charges, the balance of each card, and the number of duplicate requests."""

    charges: Sequence[Charge]
    cards: Mapping[str, int]
    repeats: int


class Ledger:
    """Records charges, refunds and duplicate requests."""

    def __init__(self, path: Path) -> None:
        new = not path.exists()
        self._connection = sqlite3.connect(path)
        if new:
            self._connection.executescript(_SCHEMA)

    def top_up(self, card: str, cents: int) -> str:
        """Add funds to a new or known card."""
        added = (
            "INSERT INTO card VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET cents = cents + ?2"
        )
        with self._connection as connection:
            connection.execute(added, (card, cents))
        return card

    def charge(self, key: str, reference: str, card: str, cents: int) -> str | None:
        """Charge once per key, and return the receipt.

        Return `None` if the funds are insufficient. That is not remembered under the key.
        """
        with self._connection as connection:
            if receipt := self._repeated("charge", key):
                return receipt
            paid = connection.execute(
                "UPDATE card SET cents = cents - ?2 WHERE name = ?1 AND cents >= ?2", (card, cents)
            )
            if paid.rowcount == 0:
                return None
            row = (key, reference, card, cents)
            return str(
                connection.execute(
                    "INSERT INTO charge (key, reference, card, cents) VALUES (?, ?, ?, ?)", row
                ).lastrowid
            )

    def refund(self, key: str, receipt: str) -> str:
        """Refund a charge once per key."""
        with self._connection as connection:
            if repeated := self._repeated("refund", key):
                return repeated
            money = (
                "UPDATE card SET cents = card.cents + charge.cents FROM charge WHERE name = "
                "charge.card AND receipt = ?"
            )
            connection.execute(money, (receipt,))
            return str(
                connection.execute(
                    "INSERT INTO refund (key, charge) VALUES (?, ?)", (key, receipt)
                ).lastrowid
            )

    def statement(self) -> Statement:
        """Return the contents of the ledger."""
        counted = "(SELECT count(*) FROM refund WHERE refund.charge = charge.receipt)"
        charges = [
            Charge(*row)
            for row in self._connection.execute(f"SELECT reference, cents, {counted} FROM charge")
        ]
        cards = dict(self._connection.execute("SELECT name, cents FROM card"))
        (repeats,) = self._connection.execute("SELECT count(*) FROM repeat").fetchone()
        return Statement(charges, cards, repeats)

    def close(self) -> None:
        """Close the file."""
        self._connection.close()

    def _repeated(self, table: str, key: str) -> str | None:
        found = self._connection.execute(
            f"SELECT receipt FROM {table} WHERE key = ?", (key,)
        ).fetchone()
        if found is None:
            return None
        self._connection.execute("INSERT INTO repeat VALUES (?)", (key,))
        return str(found[0])
