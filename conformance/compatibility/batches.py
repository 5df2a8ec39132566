"""Run with the code of a release: leaves keys of an entity with `steps=False`, and their batches.

    python -m conformance.compatibility.batches COMMAND LAYOUT URL

work      runs the keys into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls and the messages as they are.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import cast

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import CENTURY, SOON
from conformance.compatibility.writing import Bug, die, run_command, until_waiting
from durable_core import GiveUp, Retry, Store
from durable_flow import BlockingClient, CurrentRequest, entity
from durable_flow.runtime import Worker
from durable_flow.runtime.events import Event, PassEnded

# Each key has got these messages before a worker ran, and then those that its comment names.
FIRST = ["tea", "jam", "oil"]

IDLE = "idle"  # "gold", which it has refused
RUNG = "rung"  # "ring soon", whose timer has fired
DISTANT = "distant"  # "ring later"
WAITING = "waiting"  # "late", which no worker has seen
HELD_UP = "held-up"  # "glass", whose request has failed, and "late"
ALONE = "alone"  # `MANY`, "glass" and "late" after a lost worker, so they join no batch
OWING = "owing"  # "buy", whose call of `then` is not made, and "late"

MANY = [f"bean {number}" for number in range(20)]  # enough for a restart of the line
LONG_AGO = datetime(1999, 12, 31, tzinfo=UTC)

_SHORT_LEASE = timedelta(seconds=3)


@dataclass
class Tally:
    """The state."""

    items: list[str] = field(default_factory=list[str])
    due: datetime | None = None

    def timers(self) -> Iterator[tuple[datetime | None, str]]:
        """Lists its timer, also after that has fired."""
        yield self.due, "ring"


class Till:
    """The entity. The `once` of a message is its text.

    Attributes:
        called: The messages that the function was called with, for each key.
        receipts: The key of each receipt that was sent.
        is_broken: Whether "glass" fails.
    """

    def __init__(self) -> None:
        self.called: dict[str, list[str]] = defaultdict(list)
        self.receipts: list[str] = []
        self.is_broken = False

        @BlockingClient("memory://").job(name="receipt", retry=Retry.forever())
        async def receipt(key: str) -> None:
            self.receipts.append(key)

        @entity(steps=False, timers=Tally.timers)
        def tally(request: CurrentRequest, item: str, state: Tally) -> int:
            self.called[request.key].append(item)
            state.items.append(item)
            if item == "gold":
                raise GiveUp("not for sale")
            if item == "glass" and self.is_broken:
                raise Bug
            if item == "buy":
                request.then(receipt, request.key)
            elif item == "ring soon":
                state.due = LONG_AGO
            elif item == "ring later":
                state.due = request.now + CENTURY
            return len(state.items)

        self.tally = tally
        self.functions = (tally, receipt.workflow)

    async def send(self, store: Store, key: str, *items: str) -> None:
        """Sends a message for each item."""
        for item in items:
            await self.tally.send(store, key, item, once=item)

    async def settle(self, store: Store) -> None:
        """Runs what is due."""
        await Worker(store, name="worker").settle(self.functions)


async def _leave_key_after_lost_worker(store: Store, till: Till) -> None:
    line = till.tally.id(ALONE)
    await till.send(store, ALONE, *FIRST, *MANY, "glass", "late")
    assert await store.scheduler.next_delivery(SOON) is not None  # and is never acknowledged
    async with Worker(store, name="worker").running(till.functions):
        while await store.result(till.tally.id(ALONE, "glass")) is None:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await until_waiting(store, line)
    memory = (await store.checkpointer.load(line))["input"]
    assert "alone" in cast("dict[str, object]", memory)  # a `Memory`


async def _die_owing_a_call(store: Store, till: Till) -> None:
    def die_after_batch(event: Event) -> None:
        if isinstance(event, PassEnded) and event.workflow == till.tally.id(OWING, "buy"):
            die()

    await till.send(store, OWING, *FIRST, "buy", "late")
    await Worker(store, name="worker", observer=die_after_batch).settle(till.functions)


async def work(layout: Layout, url: str) -> None:
    """Runs the keys into their states. The last one kills this process."""
    till = Till()
    till.is_broken = True
    async with layout.open(url, lease=_SHORT_LEASE) as opened:
        await _leave_key_after_lost_worker(cast("Store", opened), till)
    async with layout.open(url, lease=SOON) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await till.send(store, IDLE, *FIRST, "gold")
        await till.send(store, RUNG, *FIRST, "ring soon")
        await till.send(store, DISTANT, *FIRST, "ring later")
        await till.send(store, WAITING, *FIRST)
        await till.send(store, HELD_UP, *FIRST, "glass", "late")
        await till.settle(store)
        await _die_owing_a_call(store, till)


async def send_unseen(layout: Layout, url: str) -> None:
    """Sends a message while no worker runs."""
    async with layout.open(url) as store:
        await Till().send(cast("Store", store), WAITING, "late")


if __name__ == "__main__":
    run_command(work, None, send_unseen)
