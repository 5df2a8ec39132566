"""A worker process of a deploy that gives an entity `steps=False`.

Run as `python -m conformance.compatibility.form_worker LAYOUT URL NAME FOLDER`.

Under a release it has the name "old", and the entity has a run.
"""

from __future__ import annotations

import asyncio
import signal
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Never

from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.rolling_worker import LEASE
from conformance.compatibility.writing import Bug
from durable_core import Run, Worker
from durable_flow import current_request, entity
from durable_flow.entities import CurrentRequest, Entity


@dataclass
class Deposit:
    """A message. Its request fails on the worker of the name `fails_on`."""

    number: int
    fails_on: str = ""


@dataclass
class Account:
    """Each seventh deposit sets a timer for its own arrival, which fires before the next."""

    handled: list[int] = field(default_factory=list[int])
    audit: tuple[datetime, int] | None = None

    def timers(self) -> Iterator[tuple[datetime, int]]:
        """Lists the audit, whose message is the negative of that deposit's number."""
        if self.audit is not None:
            yield self.audit


@entity
async def log(_run: Run[Never], number: int, numbers: list[int]) -> None:
    """Gets each fifth deposit."""
    numbers.append(number)


def account_of(name: str) -> Entity[Deposit | int, Account, str]:
    """Returns the entity as a worker has it. Its reply is the worker's name."""

    def plain(request: CurrentRequest, message: Deposit | int, state: Account) -> str:
        if not isinstance(message, Deposit):
            state.handled.append(message)
            return name
        if message.fails_on == name:
            raise Bug
        state.handled.append(message.number)
        if message.number % 7 == 0:
            state.audit = request.arrived_at, -message.number
        if message.number % 5 == 0:
            request.then(log, request.key, message.number)
        return name

    async def with_run(run: Run[Never], message: Deposit | int, state: Account) -> str:
        return plain(current_request(run), message, state)

    if name == "old":
        return entity(name="account", timers=Account.timers)(with_run)
    return entity(name="account", timers=Account.timers, steps=False)(plain)


async def main(layout: str, url: str, name: str, _folder: str) -> None:
    """Works until SIGTERM. Prints a line when the store is open."""
    async with LAYOUTS[layout].open(url, lease=LEASE) as store:
        worker = Worker(store, limit=2, name=name)
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.drain)
        print("open", flush=True)
        await worker.run([account_of(name), log])


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
