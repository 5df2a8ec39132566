"""How the kit opens the store that mutants are made of: in memory with every hook, and in a file
for what takes processes.
"""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import ClassVar

from durable_conformance._reference import State
from durable_conformance.clock import SystemClock
from durable_conformance.harness import Application, Effects, Harness, Hook, Meter, Opening, Wire
from durable_conformance.memory import _starts
from durable_core.codec import JsonCodec
from durable_core.contract import Entry, Recorded
from durable_core.errors import Misconfigured
from durable_core.keys import check_open_key
from durable_split import SplitDurable
from mutants.hosting import BlockingTransaction
from mutants.store import (
    RULES,
    Checkpointer,
    Datastore,
    Durable,
    FileDatastore,
    Hand,
    Link,
    MachineClock,
    NeverCheckpointer,
    Scheduler,
    TearingCheckpointer,
)

Effect = Callable[[Hand], object]


class Codec(JsonCodec):
    """The codec of the store, for mutants to change."""


class HandEffects(Effects[Effect]):
    """Effects on the store's counters."""

    def __init__(self, store: Datastore) -> None:
        self.store = store

    def add(self, counter: str, gives: object, /) -> Effect:
        return lambda hand: (hand.add(counter), gives)[1]

    def fail(self, counter: str, /, *, first: bool) -> Effect:
        def effect(hand: Hand) -> object:
            if not first:
                hand.add(counter)
            raise LookupError("the effect failed")

        return effect

    async def applied(self, counter: str, /) -> int:
        with self.store._lock:
            return self.store.data.get(counter, 0)

    def commit(self, counter: str, /) -> Effect:
        return lambda hand: (hand.add(counter), hand.commit())

    def swallow(self, counter: str, /) -> Effect:
        def effect(hand: Hand) -> object:
            hand.add(counter)
            try:
                hand.refuse()
            except ZeroDivisionError:
                return "swallowed"

        return effect

    def meanwhile(self, counter: str, call: Callable[[], Awaitable[object]], /) -> Effect:
        async def effect(hand: Hand) -> object:
            hand.add(counter)
            await call()
            return "meanwhile"

        return effect

    def inside(self, counter: str, call: Callable[[], object], /) -> Effect:
        return lambda hand: (hand.add(counter), call(), "inside")[2]


class Transaction:
    """A transaction of an application that lives in the datastore: what its client writes is staged
    until the commit.
    """

    def __init__(self, durable: Durable) -> None:
        self.durable, self.store, self.staged = durable, durable.memory, dict[str, State]()
        self.read = {}

    @property
    def client(self) -> Transaction:
        return self

    def state(self, workflow: str) -> State:
        """Give a workflow as this transaction sees it, and hold it from now on."""
        self.store.store.staged.add(workflow)
        return self.staged.get(workflow) or self.read.setdefault(workflow, self.stored(workflow))

    def stored(self, workflow):
        return self.store.see(workflow, self.durable._queue)

    def has_conflict(self):
        """Say whether another client has changed a workflow that this transaction has read."""
        return any(self.stored(workflow) != state for workflow, state in self.read.items())

    async def arrive(self, workflow: str, key: str, value: object, /, **_: object) -> Recorded:
        check_open_key(workflow, key, allow_input=True)
        halves = self.durable.checkpointer
        encoded = halves.encoded(workflow, key, value)
        self.staged[workflow], answer = RULES.arrive(
            self.state(workflow), self.store.clock.now(), key, encoded
        )
        return halves.recorded(workflow, key, answer)

    async def deliver(
        self, workflow: str, value: object, /, *, once: str | None = None, **_: object
    ) -> Entry[object]:
        halves = self.durable.checkpointer
        encoded = halves.encoded(workflow, "inbox:", value)
        self.staged[workflow], entry = RULES.deliver(
            self.state(workflow), self.store.clock.now(), encoded, once
        )
        return halves.entry(workflow, entry)

    async def start_many(self, starts):
        return [self._staged(_starts.start, start) for start in starts]

    async def deliver_or_start(self, start, message, *, once=None):
        halves = self.durable.checkpointer
        encoded = halves.encoded(start.workflow, "inbox:", message)
        life = halves.encoded(start.workflow, "life:", self.store.first_life(start.workflow, once))
        entry = self._staged(_starts.deliver_or_start, start, encoded, once, None, life)
        return halves.entry(start.workflow, entry)

    def _staged(self, transition, start, *rest):
        given = self.durable._encoded(start)
        self.staged[start.workflow], answer = transition(
            self.state(start.workflow), self.store.clock.now(), given, *rest
        )
        return answer

    async def delete(self, workflow: str, /) -> int:
        self.staged[workflow], count = RULES.delete(self.state(workflow))
        return count

    async def commit(self) -> None:
        if self.has_conflict():
            raise InterruptedError("the transaction conflicts with another")
        for state in self.staged.values():
            self.store.put(state, self.durable._queue)
        await Transaction.rollback(self)

    async def rollback(self) -> None:
        self.store.store.staged -= self.staged.keys()
        self.staged.clear()
        self.read.clear()


class Counts:
    """Counts the datastore's requests, and the workflows that they looked at."""

    def __init__(self, store: Datastore) -> None:
        self.store, self.began = store, (store.requests, store.touched)

    @property
    def asked(self) -> int:
        return self.store.requests - self.began[0]

    @property
    def touched(self) -> int:
        return self.store.touched - self.began[1]


class LabHarness(Harness[Effect]):
    """The store in memory, with every hook that one process can offer."""

    name = "lab"
    offers: ClassVar[frozenset[Hook]] = frozenset(
        {
            "clock",
            "codec",
            "queues",
            "effects",
            "wire",
            "joined",
            "meter",
            "restart",
            "loss",
            "halves",
            "retention",
            "kill",
            "stall",
            "streams",
            "places",
            "opener",
        }
    )
    patience = timedelta(seconds=6)
    durable: ClassVar[type[Durable]] = Durable
    checkpointer: ClassVar[type[Checkpointer]] = Checkpointer
    scheduler: ClassVar[type[Scheduler]] = Scheduler

    def __init__(self) -> None:
        self.stores: dict[str, Datastore] = {}

    def store(self, at: Opening) -> Datastore:
        """Give the datastore of a case."""
        if at.name not in self.stores:
            # a case's is gone when the next begins
            self.stores = {at.name: Datastore(at.clock or SystemClock())}
        return self.stores[at.name]

    def built(self, at: Opening, link: Link | None = None) -> Durable:
        """Put an instance together."""
        return self.durable(
            link or Link(self.store(at)),
            queue=at.queue,
            lease=at.lease,
            codec=at.codec or Codec(),
            checkpointer=self.checkpointer,
            scheduler=self.scheduler,
        )

    def given(self, durable: Durable) -> object:
        """Give what `open` gives of an instance."""
        return durable

    @asynccontextmanager
    async def open(self, at: Opening, /) -> AsyncGenerator[object]:
        self.store(at).retention = at.retention or self.store(at).retention
        yield self.given(self.built(at))

    def opener(self, at: Opening, /):
        return partial(self.open_url, at)

    def open_url(self, at: Opening, *, create: bool = True, **options: object):
        """Open the datastore as the opener of a URL does."""
        if not create and at.name not in self.stores:
            raise Misconfigured("there is no such store")
        return self.open(replace(at, **options))

    def effects(self, at: Opening, /) -> HandEffects:
        return HandEffects(self.store(at))

    async def restart(self, at: Opening, /) -> None:
        """Lose nothing: everything acknowledged was written down."""

    async def kill(self, at: Opening, /) -> None:
        """Be away for a moment, and lose nothing either."""
        async with self.stall(at):
            await asyncio.sleep(0.05)

    async def lose_claim(self, at: Opening, workflow: str, /) -> None:
        state = self.store(at).see(workflow, at.queue)
        self.store(at).put(replace(state, ledger=replace(state.ledger, claim=None)), at.queue)

    @asynccontextmanager
    async def mismatched(self, at: Opening, /) -> AsyncGenerator[Callable[[], object]]:
        yield self.refuse_halves

    def refuse_halves(self) -> None:
        """Refuse two halves that do not share their connection."""
        raise Misconfigured("the two halves do not share their connection")

    @asynccontextmanager
    async def wire(self, at: Opening, /) -> AsyncGenerator[Wire]:
        link = Link(self.store(at))
        link.stores = self.given(self.built(at, link))
        yield link

    @asynccontextmanager
    async def application(self, at: Opening, /) -> AsyncGenerator[Application]:
        transaction = Transaction(self.built(at))
        yield transaction
        await transaction.rollback()

    def blocking_application(self, at: Opening, /):
        return nullcontext(BlockingTransaction(self.store(at)))

    @asynccontextmanager
    async def meter(self, at: Opening, stores: object, /) -> AsyncGenerator[Meter]:
        yield Counts(self.store(at))

    @asynccontextmanager
    async def stall(self, at: Opening, /) -> AsyncGenerator[timedelta]:
        self.store(at).stalled = True
        try:
            yield timedelta(seconds=0.1)
        finally:
            self.store(at).stalled = False


class SplitHarness(LabHarness):
    """The store as a stranger would give it: two halves, put together."""

    name = "split lab"
    offers = LabHarness.offers - {"joined", "halves"}

    def given(self, durable: Durable) -> object:
        return SplitDurable(
            durable.checkpointer, durable.scheduler, monotonic=durable.memory.clock.monotonic
        )


class FileHarness(LabHarness):
    """The store in a file, for what needs several processes or a process that dies."""

    name = "file lab"
    offers = frozenset({"codec", "queues", "effects", "restart", "processes", "skew"})
    patience = timedelta(seconds=15)
    kind: ClassVar[type[FileDatastore]] = FileDatastore
    clock: ClassVar[type[MachineClock]] = MachineClock

    def store(self, at: Opening) -> Datastore:
        if at.name not in self.stores:
            self.stores = {at.name: self.kind(at.folder / "store", self.clock())}
        return self.stores[at.name]


class LocalClockHarness(FileHarness):
    """The store in a file, whose clock is that of its clients' machines."""

    offers = FileHarness.offers - {"skew"}
    lacks: ClassVar[Mapping[Hook, str]] = {"skew": "its clock is the machine's"}


class NeverHarness(LabHarness):
    """The store without effects."""

    name = "lab without effects"
    offers = LabHarness.offers - {"effects"}
    checkpointer = NeverCheckpointer


class TearingHarness(LabHarness):
    """The store that cannot undo."""

    name = "lab that cannot undo"
    checkpointer = TearingCheckpointer
