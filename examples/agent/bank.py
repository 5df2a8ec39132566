"""Where the money is: a file of its own, which knows nothing of workflows."""

import sqlite3
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Bank:
    """Pays each refund once, however often it is asked with the same key, and counts how often it
    was asked.
    """

    path: Path

    def refund(self, key: str, order: int, cents: int) -> None:
        """Pay the money back, unless that has been done."""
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
        """Give the order, the cents and how often it was asked for each refund."""
        with closing(sqlite3.connect(self.path)) as file:
            return file.execute("select order_id, cents, asked from refund").fetchall()
