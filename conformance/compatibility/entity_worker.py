"""A worker process of the rolling deploy of an entity.

Run as `python -m conformance.compatibility.entity_worker LAYOUT URL NAME FOLDER`.

It runs under a release and under this code. Each effect appends a line to `FOLDER/effects`.
"""

from __future__ import annotations

import asyncio
import signal
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Never

from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.rolling_worker import LEASE
from conformance.compatibility.writing import Bug
from durable_core import Retry
from durable_flow import BlockingClient, current_request, entity
from durable_flow.runtime import Run, Worker


@dataclass
class Deposit:
    """A message. Its request fails on the worker of the name `fails_on`."""

    number: int
    fails_on: str = ""


@dataclass
class Account:
    """The state. Each deposit sets a timer for its own arrival, which fires before the next."""

    handled: list[str] = field(default_factory=list[str])
    audit_at: datetime | None = None

    def timers(self) -> Iterator[tuple[datetime | None, int]]:
        """Lists the audit of the last deposit, whose message is the number of all deposits."""
        yield self.audit_at, sum(one.startswith("deposit") for one in self.handled)


class Bank:
    """An entity whose replies say which worker has run its step, and its job."""

    def __init__(self, name: str, folder: Path) -> None:
        self._name = name
        self._effects = folder / "effects"

        @BlockingClient("memory://").job(name="receipt", retry=Retry.forever())
        async def receipt(key: str, number: int) -> None:
            await self._effect(f"receipt {key} {number}")

        @entity(timers=Account.timers)
        async def account(run: Run[Never], message: Deposit | int, state: Account) -> str | None:
            if not isinstance(message, Deposit):
                state.handled.append(f"audit {message}")
                return None
            if message.fails_on == name:
                raise Bug
            request = current_request(run)
            state.handled.append(f"deposit {message.number}")
            state.audit_at = request.arrived_at
            request.then(receipt, request.key, message.number)
            return await run.step("book", self._effect, f"book {request.key} {message.number}")

        self.account = account
        self.functions = (account, receipt.workflow)

    async def _effect(self, what: str) -> str:
        with self._effects.open("a") as file:
            file.write(f"{what}\n")
        return self._name


async def main(layout: str, url: str, name: str, folder: str) -> None:
    """Works until SIGTERM. Prints a line when the store is open."""
    bank = Bank(name, Path(folder))
    async with LAYOUTS[layout].open(url, lease=LEASE) as store:
        worker = Worker(store, limit=2, name=name)
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.drain)
        print("open", flush=True)
        await worker.run(bank.functions)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
