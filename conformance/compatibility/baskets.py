"""Run with the code of a release: leaves keys of an entity with states, receipts and backlogs.

    python -m conformance.compatibility.baskets COMMAND LAYOUT URL

work      runs the keys into these states, until it is killed inside a step
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls, the state and the messages as they are.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal, Never, cast
from uuid import uuid4

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import SOON
from conformance.compatibility.writing import Bug, die, run_command
from durable_core import GiveUp, Store
from durable_flow import current_request, entity
from durable_flow.runtime import Run, Worker, cancel

# These keys have nothing left to do.
IDLE = "idle/ü 100%"  # has added tea and jam, refused gold, and removed the tea
ENDED = "ended"
SKIPPED = "skipped"  # an operator has skipped its request for jam

# No worker has seen the jam of these two.
WAITING = "waiting"  # has tea
UNSEEN = "unseen"

# Each of these has tea, and its request for jam has failed. `BEHIND` waits.
BEFORE_STEPS = "before-steps"
TO_SKIP = "to-skip"  # also before its steps
IN_STEP = "in-step"  # has reserved the jam
BEHIND = [f"nut {number}" for number in range(6)]  # enough for a record of their arrivals

# The first request of each, which is for tea, has reserved it. Jam waits.
RETRYING = "retrying"
KILLED = "killed"

# Its line has restarted, and has passed on the arrivals of the backlog.
LONG = "long"
MANY = [f"bean {number}" for number in range(60)]
STUCK_AT = 20  # the request for this one has failed before its steps


@dataclass
class Add:
    """A message."""

    item: str


@dataclass
class Remove:
    """A message that differs from `Add` only in its stored name."""

    item: str


@dataclass
class Basket:
    """The state. Its default varies, so the first request of a key records it."""

    id: str = field(default_factory=lambda: uuid4().hex)
    items: list[str] = field(default_factory=list[str])


class Shop:
    """The entity. The `once` of an `Add` is its item.

    Attributes:
        arrivals: The `arrived_at` of each request that has run, by its id.
        done: The steps of each key, such as "label jam".
        errors: What is raised instead, by key and step. "check jam" comes before the steps.
        deadly: The key and the step that kill the process.
    """

    def __init__(self) -> None:
        self.arrivals: dict[str, datetime] = {}
        self.done: dict[str, list[str]] = defaultdict(list)
        self.errors: dict[tuple[str, str], Exception] = {}
        self.deadly: tuple[str, str] | None = None

        @entity
        async def basket(
            run: Run[Never], message: Add | Remove | Literal["close"], state: Basket
        ) -> list[str]:
            request = current_request(run)
            self.arrivals[run.workflow] = request.arrived_at
            match message:
                case Add(item):
                    state.items.append(item)
                    await self._pack(run, request.key, item, state.id)
                case Remove(item):
                    state.items.remove(item)
                case "close":
                    request.end_entity()
            return state.items

        self.basket = basket

    async def add(self, store: Store, key: str, *items: str) -> None:
        """Sends a message for each item."""
        for item in items:
            await self.basket.send(store, key, Add(item), once=item)

    async def settle(self, store: Store) -> None:
        """Runs what is due."""
        await Worker(store, limit=1, name="worker").settle([self.basket])

    async def _pack(self, run: Run[Never], key: str, item: str, basket: str) -> None:
        if error := self.errors.get((key, f"check {item}")):
            raise error
        await run.step("reserve", self._apply, key, f"reserve {item}", basket)
        await run.step("weigh", self._apply, key, f"weigh {item}", basket)
        await run.step("label", self._apply, key, f"label {item}", basket, retry=None)

    async def _apply(self, key: str, step: str, basket: str) -> str:
        if (key, step) == self.deadly:
            die()
        if error := self.errors.get((key, step)):
            raise error
        self.done[key].append(step)
        return basket


async def _leave_idle_keys(store: Store, shop: Shop) -> None:
    shop.errors[IDLE, "check gold"] = GiveUp("not for sale")
    await shop.add(store, IDLE, "tea", "jam", "gold")
    await shop.basket.send(store, IDLE, Remove("tea"), once="no tea")

    await shop.add(store, ENDED, "tea")
    await shop.basket.send(store, ENDED, "close", once="close")

    shop.errors[SKIPPED, "check jam"] = Bug()
    await shop.add(store, SKIPPED, "tea", "jam")
    await shop.add(store, WAITING, "tea")
    await shop.settle(store)
    await cancel(store, shop.basket.id(SKIPPED, "jam"), "out of stock")
    await shop.settle(store)


async def _leave_held_keys(store: Store, shop: Shop) -> None:
    for key, step in (BEFORE_STEPS, "check jam"), (TO_SKIP, "check jam"), (IN_STEP, "label jam"):
        shop.errors[key, step] = Bug()
        await shop.add(store, key, "tea", "jam", *BEHIND)

    shop.errors[LONG, f"check {MANY[STUCK_AT]}"] = Bug()
    await shop.add(store, LONG, *MANY)
    await shop.settle(store)
    line = await store.checkpointer.load(shop.basket.id(LONG))
    assert "arrivals" in cast("dict[str, object]", line["input"])  # a `Memory`


async def work(layout: Layout, url: str) -> None:
    """Runs the keys into their states. The last one kills this process."""
    shop = Shop()
    async with layout.open(url, lease=SOON) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await _leave_idle_keys(store, shop)
        await _leave_held_keys(store, shop)

        shop.errors[RETRYING, "weigh tea"] = ConnectionError("the scales are unavailable")
        await shop.add(store, RETRYING, "tea", "jam")
        await shop.settle(store)

        shop.deadly = KILLED, "weigh tea"
        await shop.add(store, KILLED, "tea", "jam")
        await shop.settle(store)


async def send_unseen(layout: Layout, url: str) -> None:
    """Sends messages while no worker runs."""
    async with layout.open(url) as store:
        for key in WAITING, UNSEEN:
            await Shop().add(cast("Store", store), key, "jam")


if __name__ == "__main__":
    run_command(work, None, send_unseen)
