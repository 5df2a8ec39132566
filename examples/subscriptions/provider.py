"""A stand-in for the services that take payments and send mail, with its own database."""

import sqlite3
from contextlib import closing
from dataclasses import dataclass

_TABLE = "create table if not exists done (key text primary key, customer, what)"


@dataclass(frozen=True)
class Provider:
    """Drops a request whose idempotency key it knows."""

    path: str

    def charge(self, customer: str, invoice: int, key: str) -> None:
        """Begins to collect an invoice. A real provider would report the result by webhook."""
        self._do(customer, f"charge {invoice}", key)

    def mail(self, customer: str, text: str, key: str) -> None:
        """Sends a mail."""
        self._do(customer, f"mail: {text}", key)

    def done_for(self, customer: str) -> list[str]:
        """Returns the charges and the mails of a customer."""
        with closing(sqlite3.connect(self.path, timeout=60)) as file:
            file.execute(_TABLE)
            rows = file.execute("select what from done where customer = ?", (customer,))
            return [what for (what,) in rows]

    def _do(self, customer: str, what: str, key: str) -> None:
        with closing(sqlite3.connect(self.path, timeout=60)) as file, file:
            file.execute(_TABLE)
            new = file.execute("insert or ignore into done values (?, ?, ?)", (key, customer, what))
            if new.rowcount:
                print(f"{customer}: {what}", flush=True)
