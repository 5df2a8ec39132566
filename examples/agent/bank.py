"""A stand-in for a bank, with its own database."""

import sqlite3
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Bank:
    """Deduplicates refunds by idempotency key, and counts the requests for each."""

    path: Path

    def refund(self, key: str, order: int, cents: int) -> None:
        """Pay a refund, unless its key is known."""
        with closing(sqlite3.connect(self.path)) as file, file:
            file.execute(
                "create table if not exists refund (key text primary key, order_id, cents, asked)"
            )
            file.execute(
                "insert into refund values (?, ?, ?, 1) on conflict (key) do update set asked = "
                "asked + 1",
                (key, order, cents),
            )

    def refunds(self) -> list[tuple[int, int, int]]:
        """Return the order, the cents and the number of requests for each refund."""
        with closing(sqlite3.connect(self.path)) as file:
            return file.execute("select order_id, cents, asked from refund").fetchall()
