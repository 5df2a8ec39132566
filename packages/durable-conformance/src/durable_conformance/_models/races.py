"""Runs random programs of several clients on one workflow, and records their calls."""

import asyncio
import itertools
import random
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Protocol

from durable_conformance._models.linearizability import NEVER, UNKNOWN, Call, explained, shortest
from durable_conformance._reference import FENCED
from durable_conformance._support.context import LONG, NOW
from durable_conformance._support.expect import Broken
from durable_conformance._support.processes import Died
from durable_core.contract import Checkpointer, Delivery, Pass, Scheduler
from durable_core.errors import Fenced

RECORDS: Mapping[str, int] = {
    "claim": 4,
    "record": 6,
    "supply": 4,
    "append": 3,
    "renew": 1,
    "release": 2,
    "load": 3,
}
CLAIMS: Mapping[str, int] = {"claim": 6, "release": 4, "renew": 2, "record": 2}
SUPPLIES: Mapping[str, int] = {"supply": 6, "record": 2, "claim": 2, "append": 2, "load": 3}
ENTRIES: Mapping[str, int] = {"append": 6, "supply": 1, "load": 3}
DISCARDS: Mapping[str, int] = {"claim": 4, "record": 5, "supply": 2, "discard": 3, "load": 3}
WAKEUPS: Mapping[str, int] = {
    "make_due": 5,
    "next_delivery": 6,
    "done": 3,
    "wake_at": 2,
    "cancel": 1,
}


class Stores(Protocol):
    """The two parts of a store that a racing client calls."""

    @property
    def checkpointer(self) -> Checkpointer[object]:
        """The part that stores records and claims."""
        ...

    @property
    def scheduler(self) -> Scheduler:
        """The part that stores wakeups."""
        ...


class History:
    """The calls of all clients, and the order in which they began and ended."""

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.latest: Pass | None = None
        self._moments = itertools.count(1)

    async def call(
        self,
        client: str,
        method: str,
        arguments: tuple[object, ...],
        call: Callable[[], Awaitable[object]],
    ) -> object:
        """Makes a call, and notes it."""
        began = next(self._moments)
        answer: object = UNKNOWN
        try:
            answer = await call()
        except Fenced:
            answer = FENCED
        except Died:
            pass
        except Exception as raised:
            raise Broken(
                f"{method} by {client}, concurrently with others, returns",
                f"{type(raised).__name__}: {raised}",
            ) from raised
        finally:
            ended = NEVER if answer is UNKNOWN else next(self._moments)
            self.calls.append(Call(client, method, arguments, began, ended, answer))
        return answer


class Client:
    """One racing client, which makes random calls one after another."""

    def __init__(
        self,
        name: str,
        stores: Stores,
        workflow: str,
        history: History,
        chance: random.Random,
        mix: Mapping[str, int],
    ) -> None:
        self.name, self.stores, self.workflow, self.history, self.chance, self.mix = (
            name,
            stores,
            workflow,
            history,
            chance,
            mix,
        )
        self.holder: Pass | None = None
        self.delivery: Delivery | None = None
        self.done = 0

    async def run(self, steps: int) -> None:
        """Makes `steps` random calls."""
        for _ in range(steps):
            for _ in range(self.chance.randrange(3)):
                await sleep(0)
            self.done += 1
            await self._step(self.chance.choices(list(self.mix), list(self.mix.values()))[0])

    async def _step(self, method: str) -> None:
        store, value = self.stores.checkpointer, f"{self.name}.{self.done}"
        # Clients may share a pass, as the concurrent branches of a workflow do.
        if self.chance.random() < 0.5:
            self.holder = self.history.latest
        if method in ("record", "renew", "release") and self.holder is None:
            method = "claim"
        if method in ("done", "wake_at") and self.delivery is None:
            method = "next_delivery"
        if method == "claim":
            given = await self._call("claim", (), lambda: store.claim(self.workflow, LONG, LONG))
            self.holder = self.history.latest = given if isinstance(given, Pass) else self.holder
        elif method == "supply":
            key = f"k{self.chance.randrange(3)}"
            await self._call(
                "supply", (key, value), lambda: store.supply(self.workflow, key, value)
            )
        elif method == "append":
            once = f"id{self.chance.randrange(3)}" if self.chance.random() < 0.3 else None
            await self._call(
                "append", (value, once), lambda: store.append(self.workflow, value, once=once)
            )
        elif method == "load":
            await self._call("load", (), lambda: store.load(self.workflow))
        elif method == "discard":
            await self._call("discard", (), lambda: store.discard(self.workflow))
        elif self.holder is not None and method in ("record", "renew", "release"):
            await self._held(method, self.holder, value)
        else:
            await self._woken(method)

    async def _held(self, method: str, holder: Pass, value: str) -> None:
        store, key = self.stores.checkpointer, f"k{self.chance.randrange(3)}"
        if method == "record":
            await self._call(
                "record", (holder, key, value), lambda: store.record(holder, key, value)
            )
        elif method == "renew":
            await self._call("renew", (holder,), lambda: store.renew(holder, LONG))
        else:
            await self._call("release", (holder,), lambda: store.release(holder))

    async def _woken(self, method: str) -> None:
        scheduler, delivery = self.stores.scheduler, self.delivery
        if method == "make_due":
            await self._call("make_due", (), lambda: scheduler.make_due(self.workflow))
        elif method == "cancel":
            await self._call("cancel", (), lambda: scheduler.cancel(self.workflow))
        elif method == "next_delivery" or delivery is None:
            given = await self._call("next_delivery", (), lambda: scheduler.next_delivery(NOW))
            self.delivery = given if isinstance(given, Delivery) else delivery
        elif method == "done":
            await self._call("done", (delivery,), lambda: scheduler.done(delivery))
        else:
            when, attempt, lapses = delivery.due - LONG, delivery.attempt + 1, delivery.lapses
            await self._call(
                "wake_at",
                (delivery,),
                lambda: scheduler.wake_at(delivery, when, attempt=attempt, lapses=lapses),
            )

    async def _call(
        self, method: str, arguments: tuple[object, ...], call: Callable[[], Awaitable[object]]
    ) -> object:
        return await self.history.call(self.name, method, arguments, call)


async def raced(
    workflow: str,
    stores: Sequence[Stores],
    chance: random.Random,
    mix: Mapping[str, int],
    steps: int,
) -> list[Call]:
    """Races one random client per store object on a workflow, and returns all their calls."""
    history = History()
    clients = [
        Client(f"client {number}", each, workflow, history, random.Random(chance.random()), mix)
        for number, each in enumerate(stores)
    ]
    async with asyncio.TaskGroup() as group:
        for client in clients:
            group.create_task(client.run(steps))
    return history.calls


def _may_have_skipped(call: Call, calls: Sequence[Call]) -> bool:
    """Returns whether `next_delivery` found nothing during a write, as `SKIP LOCKED` may."""
    if call.method != "next_delivery" or call.answer is not None:
        return False
    writes = (other for other in calls if other.method != "next_delivery")
    return any(write.began < call.ended and call.began < write.ended for write in writes)


def judge(calls: Sequence[Call], seed: str) -> None:
    """Checks that the history is explained by some order of its calls."""
    calls = [call for call in calls if not _may_have_skipped(call, calls)]
    if explained(calls):
        return
    listing = "\n".join(f"    {call}" for call in shortest(calls))
    raise Broken(
        "the history is linearizable: some order of the calls that respects real time explains "
        "every result",
        "no order does; this is the shortest prefix of the history that is not linearizable (seed "
        f"{seed}):\n{listing}",
    )
