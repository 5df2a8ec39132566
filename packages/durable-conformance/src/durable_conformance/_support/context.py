"""`Bench`, the argument of a case: a fresh store, unused ids, a clock and other clients."""

import random
import time
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from datetime import timedelta
from typing import NoReturn, cast

from durable_conformance._support.expect import Broken, NotApplicable, NotShown, answers, holds
from durable_conformance._support.processes import Process
from durable_conformance._support.progress import allowing, note_milestone, note_progress
from durable_conformance._support.suspensions import Waits
from durable_conformance.harness import AnyHarness, Effects, Opening, durable_of
from durable_core.contract import (
    Catalog,
    CheckpointCodec,
    Checkpointer,
    Delivery,
    Description,
    Durable,
    Pass,
    Places,
    Scheduler,
    Streams,
    Turn,
)

LONG = timedelta(hours=1)
NOW = timedelta(0)
EVENTUALLY = timedelta(seconds=20)


class Bench:
    """What a case works with: its datastore, opened, and helpers.

    `window` is a short lease duration. `waits` caches where each example call suspends, for all
    cases of the run.
    """

    def __init__(
        self,
        harness: AnyHarness,
        at: Opening,
        seed: str,
        window: timedelta,
        exits: AsyncExitStack,
        *,
        long: bool,
        quick: bool = False,
        waits: dict[str, Waits | None] | None = None,
    ) -> None:
        self.harness, self.at, self.window, self.long = harness, at, window, long
        self.seed = seed
        self.waits = {} if waits is None else waits
        self.random = random.Random(seed)
        self._durable: Durable[object]
        self.description: Description
        self.left_out = ""
        self._is_quick = quick
        self._exits = exits
        self._names = 0

    def __repr__(self) -> str:
        return f"<Bench of {self.harness.title()} at {self.at.name}>"

    @property
    def durable(self) -> Durable[object]:
        """The case's first store object. Reading this counts as progress, as a call follows."""
        note_progress()
        return self._durable

    @property
    def checkpointer(self) -> Checkpointer[object]:
        """The checkpointer of the first store object."""
        return self.durable.checkpointer

    @property
    def scheduler(self) -> Scheduler:
        """The scheduler of the first store object."""
        return self.durable.scheduler

    @property
    def catalog(self) -> Catalog:
        """The part of the store that lists workflows. Use it only if `describe()` says `lists`."""
        for part in (self.durable, self.checkpointer, self.scheduler):
            if hasattr(part, "workflows") and hasattr(part, "sweep"):
                return cast(Catalog, part)  # it has both methods, and the case calls them
        raise Broken(
            "describe() says lists=True: the durable has workflows() and sweep()",
            f"{self.durable!r} has not",
        )

    @property
    def streams(self) -> Streams:
        """The checkpointer as `Streams`. Use it only if the harness offers "streams"."""
        if isinstance(self.checkpointer, Streams):
            return self.checkpointer
        raise Broken(
            "the harness offers streams: the checkpointer has publish() and published()",
            f"{self.checkpointer!r} has not",
        )

    @property
    def places(self) -> Places:
        """The checkpointer as `Places` (slots). Use it only if the harness offers "places"."""
        if isinstance(self.checkpointer, Places):
            return self.checkpointer
        raise Broken(
            "the harness offers places: the checkpointer has enter() and leave()",
            f"{self.checkpointer!r} has not",
        )

    def as_a[T](self, protocol: type[T], store: object = None) -> T:
        """Returns a store object, by default the first, typed as an optional protocol."""
        store = self.durable if store is None else store
        if isinstance(store, protocol):
            return store
        raise Broken(f"every instance is a {protocol.__name__}", f"{store!r} is not")

    @property
    def effects(self) -> Effects[object]:
        """The harness's effects for `transact`, bound to this datastore."""
        # The cast holds, because the effects are passed only to stores of the same harness.
        return cast("Effects[object]", self.harness.effects(self.at))

    # ------------------------------------------------------------------------------------ instances

    async def begin(self) -> None:
        """Opens the first store object, and reads its description."""
        self._durable = await self.open()
        self.description = await self.durable.describe()

    async def open(
        self,
        *,
        queue: str | None = None,
        lease: timedelta | None = None,
        codec: CheckpointCodec[str] | None = None,
    ) -> Durable[object]:
        """Opens another store object on the same datastore, until the case ends."""
        return await self._exits.enter_async_context(
            self.opened(queue=queue, lease=lease, codec=codec)
        )

    @asynccontextmanager
    async def opened(
        self,
        *,
        queue: str | None = None,
        lease: timedelta | None = None,
        codec: CheckpointCodec[str] | None = None,
        retention: timedelta | None = None,
    ) -> AsyncGenerator[Durable[object]]:
        """Opens another store object on the same datastore for the length of a block."""
        at = replace(
            self.at,
            queue=queue or self.at.queue,
            lease=lease or self.at.lease,
            codec=codec,
            retention=retention,
        )
        async with self.harness.open(at) as opened:
            yield durable_of(opened, at)

    async def process(
        self,
        *,
        lease: timedelta | None = None,
        skew: timedelta = NOW,
        queue: str | None = None,
        codec: CheckpointCodec[str] | None = None,
        may_fork: bool = False,
    ) -> Process:
        """Starts another process on the same datastore, with its clocks skewed.

        It is killed when the case ends.
        """
        at = replace(
            self.at, queue=queue or self.at.queue, lease=lease or self.at.lease, codec=codec
        )
        process = await Process.started(
            self.harness, at, skew=skew.total_seconds(), may_fork=may_fork
        )
        self._exits.push_async_callback(process.aclose)
        return process

    async def close(self) -> None:
        """Closes every instance, and ends every other process."""
        await self._exits.aclose()

    async def reopen(self) -> None:
        """Closes every instance, restarts the store, and opens it again."""
        await self.close()
        await self.harness.restart(self.at)
        self._durable = await self.open()

    # ---------------------------------------------------------------------------------------- names

    def workflow(self, hint: str = "w") -> str:
        """Returns an id that nobody uses."""
        note_milestone()
        self._names += 1
        return f"{hint}-{self._names}-{self.at.name}"

    # ----------------------------------------------------------------------------------------- time

    @property
    def manual(self) -> bool:
        """Whether the store runs on a `ManualClock`, which only `elapse` moves."""
        return self.at.clock is not None

    async def elapse(self, duration: timedelta) -> None:
        """Lets at least `duration` pass on the store's clock."""
        note_progress()
        if self.at.clock is not None:
            self.at.clock.advance(duration)
            await sleep(0)
        else:
            with allowing(duration):
                await sleep(duration.total_seconds() + 0.02)

    def windows(self) -> Iterator[timedelta]:
        """Yields lease durations to try, each twice the last.

        A case that must act within one lease takes the next if the machine was too slow.

        Raises: `NotShown` when the caller still asks after the last.
        """
        window = self.window
        for _ in range(1 if self.manual else 7):
            yield window
            window *= 2
        raise NotShown(f"the machine was too slow to do it within {window.total_seconds():g} s")

    def allow(self, seconds: float) -> Callable[[], bool]:
        """Returns a function that says whether `seconds` have passed, in a quick run only."""
        deadline = time.monotonic() + seconds
        return lambda: self._is_quick and time.monotonic() > deadline

    def leave_out(self, what: str, why: str = "for lack of time (--quick)") -> None:
        """Has the summary list a part of the case as not tested."""
        if (entry := f"{what}, {why}") not in self.left_out:
            self.left_out += f"; {entry}" if self.left_out else entry

    def give_up(self, what: str, why: str) -> NoReturn:
        """Ends a case that cannot make its check with this store, and has the summary list it."""
        self.leave_out(what, why)
        raise NotApplicable(f"{what}, {why}", left_out=self.left_out)

    def stopwatch(self) -> Callable[[], timedelta]:
        """Returns a function that gives an upper bound of the store's time since now."""
        if self.at.clock is not None:
            clock, began = self.at.clock, self.at.clock.now()
            return lambda: clock.now() - began
        started = time.monotonic()
        return lambda: timedelta(seconds=time.monotonic() - started)

    # ---------------------------------------------------------------------------------------- verbs

    async def claim(
        self,
        workflow: str,
        budget: timedelta = LONG,
        alive: timedelta = LONG,
        *,
        by: Checkpointer | None = None,
    ) -> Pass:
        """Claims a workflow that nobody holds."""
        holder = await (by or self.checkpointer).claim(workflow, budget, alive)
        if holder is None:
            raise Broken(f"a claim of {workflow!r}, which is not held, is granted", "None")
        return holder

    async def take(
        self,
        workflow: str | None = None,
        *,
        by: Scheduler | None = None,
        wait: timedelta = EVENTUALLY,
    ) -> Delivery:
        """Takes the next delivery, which must be the workflow's where one is named."""
        promised = f"next_delivery, with {workflow or 'a workflow'!r} due"
        delivery = await answers((by or self.scheduler).next_delivery(wait), promised)
        if delivery is None:
            raise Broken(
                f"next_delivery delivers {workflow or 'a workflow'!r}, which is due", "None"
            )
        if workflow is not None:
            holds(delivery.workflow == workflow, f"next_delivery delivers {workflow!r}", delivery)
        return delivery

    async def nothing_due(
        self, promised: str, *, by: Scheduler | None = None, wait: timedelta = NOW
    ) -> None:
        """Checks that `next_delivery` finds nothing."""
        delivery = await (by or self.scheduler).next_delivery(wait)
        holds(delivery is None, f"{promised}: next_delivery gives None", delivery)

    async def turn(
        self, workflow: str | None = None, *, budget: timedelta = LONG, wait: timedelta = EVENTUALLY
    ) -> Turn:
        """Begins the one turn there is, which must be the workflow's where one is named."""
        turns = await answers(
            self.durable.begin(wait, budget), f"begin, with {workflow or 'a workflow'!r} due"
        )
        holds(
            len(turns) == 1,
            f"begin returns one turn of {workflow or 'a workflow'!r}, which is due",
            turns,
        )
        if workflow is not None:
            holds(
                turns[0].holder.workflow == workflow, f"begin returns a turn of {workflow!r}", turns
            )
        return turns[0]

    async def no_turn(self, promised: str, *, wait: timedelta = NOW) -> None:
        """Checks that `begin` returns no turn."""
        turns = await self.durable.begin(wait, LONG)
        holds(not turns, f"{promised}: begin returns no turn", turns)
