"""Runs a "play": one call on a new workflow, perhaps raced, and a read of the resulting state."""

from collections.abc import AsyncGenerator, Awaitable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from datetime import timedelta
from itertools import pairwise

from durable_conformance._models.programs.asking import REFUSALS
from durable_conformance._models.programs.calls import Dynamic
from durable_conformance._models.programs.examples import AT_ONCE, Own
from durable_conformance._models.programs.table import BRIEF
from durable_conformance._suite._scenes import SCENES, Target, inspection_for
from durable_conformance._suite._subjects import OWN_VALUE, RIVAL_VALUE, Subject, plain, sized
from durable_conformance._suite._trials import settling_time
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import holds
from durable_conformance._support.suspensions import rest
from durable_core.contract import Delivery, Durable, Pass, Turn
from durable_core.keys import INBOX, INPUT, OUTCOME

type Outcome = dict[str, object]
"""The results of a play's calls and the state that they leave, by the name of each part."""

OTHER_DATA = "other data that it writes"  # such as a stream, tags or slots

_MARK, _RIVALS_MARK = 77, 78  # attempt numbers that no example call sets
_MARKED = {_MARK: "taken", _RIVALS_MARK: "taken by the rival"}
_REPORTS = ("pause", "fail", "renew")


@dataclass(frozen=True)
class Stage:
    """A datastore on which one `Play` runs at a time.

    Attributes:
        store: The store object that makes the call under test.
        other: The store object that makes the competing calls.
        is_patient: Whether it waits for late commits and coarse clocks.
        slowness: The seconds after which a rival's request is assumed to wait for a lock.
    """

    bench: Bench
    store: Durable[object]
    other: Durable[object]
    is_patient: bool = False
    slowness: float = 0
    _by_lease: dict[timedelta, Durable[object]] = field(
        default_factory=dict[timedelta, Durable[object]]
    )

    @asynccontextmanager
    async def play(self, subject: Subject) -> AsyncGenerator[Play]:
        """Puts a new workflow into the state that a call needs, and deletes it afterwards."""
        turn = await self.begin(await self._dying() if subject.scene == "expired" else None)
        on = Target(self.bench, self.store, turn, sized(OWN_VALUE, subject.size))
        for action in SCENES[subject.scene]:
            await action(on)
        play = Play(self, subject, on, [turn.delivery])
        if subject.earlier:
            await play.make(on if subject.earlier == "itself" else play.rival)
        yield play
        for workflow in (on.workflow, *play.neighbours):
            await self.other.delete(workflow)

    async def _dying(self) -> Durable[object]:
        """Returns a store object whose turns expire at once."""
        if BRIEF not in self._by_lease:
            self._by_lease[BRIEF] = await self.bench.open(lease=BRIEF)
        return self._by_lease[BRIEF]

    async def begin(self, taker: Durable[object] | None = None) -> Turn:
        """Starts a workflow and takes it, by default through the store object of the call."""
        workflow = self.bench.workflow("play/")
        await self.store.arrive(workflow, INPUT, 1)
        while True:
            turns = await (taker or self.store).begin(EVENTUALLY, LONG)
            holds(len(turns) == 1, f"begin returns a turn, with {workflow!r} due", turns)
            if turns[0].holder.workflow == workflow:
                return turns[0]
            # This is the workflow of an earlier play, which a late commit has woken.
            await self.other.delete(turns[0].holder.workflow)

    async def settle(self) -> None:
        """Waits until a wakeup is due even if the store has rounded its time up."""
        await self.elapse(AT_ONCE)
        if self.is_patient:
            await rest(settling_time().total_seconds())

    async def elapse(self, duration: timedelta) -> None:
        """Lets a short time pass on the store's clock. A call that is held stays held."""
        if self.bench.at.clock is None:
            await rest(duration.total_seconds())
        else:
            self.bench.at.clock.advance(duration)


@dataclass
class Play:
    """One call under test, and the competing calls of another client (the "rival").

    Attributes:
        deliveries: The workflow's deliveries so far, except that of the rival's own turn.
        answer: What the call has returned, or the name of the error that refused it.
        rival_answers: The same for each call that the rival has made.
        brought: The records in the turn that the call has returned, if any.
        has_priorities: Whether the rival gives the workflow another priority than the call.
        rival_turn: The turn that the rival ends.
        rival_holder: The pass that the rival has claimed, if it has.
        message_ids: The ids of the messages that the rival has sent.
        cursor: The key of the last message that the rival has removed as read.
    """

    stage: Stage
    subject: Subject
    on: Target
    deliveries: list[Delivery]
    answer: object = "none"
    rival_answers: list[object] = field(default_factory=list[object])
    brought: object = None
    has_priorities: bool = False
    rival_turn: Turn | None = None
    rival_holder: Pass | None = None
    message_ids: list[str] = field(default_factory=list[str])
    cursor: str = ""

    @property
    def rival(self) -> Target:
        """The workflow, with the store object and the value of the rival."""
        value = sized(RIVAL_VALUE, self.subject.size)
        return replace(self.on, durable=self.stage.other, value=value)

    @property
    def neighbours(self) -> tuple[str, ...]:
        """The other workflows that the call writes or takes."""
        return self.on.filed if self.subject.has_neighbours else ()

    async def call(self) -> None:
        """Makes the call, and notes its answer."""
        self.answer = await self.make(self.on)

    async def make(self, on: Target) -> object:
        """Makes the call through any store object, and returns its result's comparable part."""
        try:
            answer = await self.subject.call(on)
        except REFUSALS as refusal:
            return type(refusal).__name__
        if self.subject.method == "begin":
            answer = [turn for turn in answer if turn.holder.workflow == on.workflow]
            for turn in answer:
                self.deliveries.append(turn.delivery)
                self._note_records(turn, on)
        elif isinstance(answer, (Turn, Delivery)):
            self.deliveries.append(answer.delivery if isinstance(answer, Turn) else answer)
        return self.subject.view(answer, on)

    def _note_records(self, turn: Turn, on: Target) -> None:
        if on is self.on and turn.records is not None:
            self.brought = plain(dict(turn.records), self.subject.size)

    async def plainly(self, call: Awaitable[Dynamic]) -> object:
        """Awaits a rival's call, and returns its comparable result or the name of its refusal."""
        try:
            return plain(await call, self.subject.size)
        except REFUSALS as refusal:
            return type(refusal).__name__

    async def outcome(self) -> Outcome:
        """Returns the results and the final state. Reading it consumes the claim and the wakeup.

        It reads through the store object that made the call, to expose a stale cache.
        """
        await self.stage.settle()
        found: Outcome = {"answer": self.answer, "the rival's answers": self.rival_answers}
        if not self.subject.is_write:
            return found | {"the next answer": await self.make(self.on)}
        records = await self.on.records.load(self.on.workflow)
        found["records"] = plain(records, self.subject.size)
        keys = [self.cursor, *(key for key in records if key.startswith(INBOX))]
        found["message keys rise"] = all(one < later for one, later in pairwise(keys))
        found[OTHER_DATA] = await self._other_data()
        if OUTCOME not in records:  # a finished workflow may or may not keep a wakeup
            found |= await self._wakeup()
        found["claim"] = await self._claim()
        return found | {"known message ids": await self._known_ids(len(records))}

    async def _claim(self) -> str:
        """Describes who has the claim, and whether a stale write has brought back an old token."""
        records = self.on.records
        holders = {"the first pass": self.on.holder}
        if self.rival_holder:
            holders["the rival"] = self.rival_holder
        if latest := await records.claim(self.on.workflow, LONG, LONG):
            is_rising = all(one.token < latest.token for one in holders.values())
            return "free" if is_rising else "free, with a token that does not rise"
        names = [name for name, one in holders.items() if await records.extend(one, LONG, LONG)]
        return f"held by {' and '.join(names) or 'another pass'}"

    async def _known_ids(self, count: int) -> list[str]:
        """Returns the message ids that the store deduplicates. The workflow has `count` records."""
        on, options = self.on, self.subject.example.options
        own = [str(options["once"])] if "once" in options else []
        known: list[str] = []
        for once in (*own, *self.message_ids):
            await on.records.append(on.workflow, "a repeat", once=once)
            if await on.records.load(on.workflow, skip=count):
                count += 1
            else:
                known.append(once)
        return known

    async def _other_data(self) -> object:
        """Returns what the call changes besides records, claim and wakeup."""
        on, subject = self.on, self.subject
        if subject.method in _REPORTS and on.bench.description.lists:
            rows = await on.bench.catalog.workflows(prefix=on.workflow, limit=1)
            return [([wait.key for wait in row.waiting], row.reason) for row in rows]
        inspect = inspection_for(subject.row.clause)
        rest = inspect and plain(await inspect(on), subject.size)
        if Own.BATCH in subject.example.args:
            return rest, [list(await on.records.load(one)) for one in self.neighbours]
        return rest

    async def _wakeup(self) -> Outcome:
        scheduler, workflow = self.on.durable.scheduler, self.on.workflow
        # `wake_at` ignores an acknowledged delivery, so a special attempt marks the others.
        marks = {one.receipt: (one, _MARK) for one in self.deliveries}
        if self.rival_turn:
            delivery = self.rival_turn.delivery
            marks.setdefault(delivery.receipt, (delivery, _RIVALS_MARK))
        for delivery, mark in marks.values():
            await scheduler.wake_at(delivery, self.on.holder.at + LONG, attempt=mark)
        taken = await self._take()
        is_due = taken is not None
        if taken is None:
            if (reason := await scheduler.given_up(workflow)) is not None:
                return {"is due": False, "wakeup": f"failed: {reason}"}
            await scheduler.make_due(workflow)
            taken = await self._take()
        wakeup = taken and _MARKED.get(taken.attempt, f"attempt {taken.attempt}")
        found: Outcome = {"is due": is_due, "wakeup": wakeup}
        if self.has_priorities and taken is not None:
            found["is urgent"] = await self._overtakes(taken)
        return found

    async def _overtakes(self, taken: Delivery) -> bool:
        """Returns whether the workflow's next wakeup is taken before an earlier one."""
        store, earlier = self.on.durable, self.on.bench.workflow("earlier/")
        await store.scheduler.done(taken)
        for workflow in (earlier, self.on.workflow):
            await store.arrive(workflow, "probe", 1)
            await self.stage.settle()
        first = await store.scheduler.next_delivery(NOW)
        await store.delete(earlier)
        return first is not None and first.workflow == self.on.workflow

    async def _take(self) -> Delivery | None:
        scheduler = self.on.durable.scheduler
        await self.stage.settle()
        while (delivery := await scheduler.next_delivery(NOW)) is not None:
            if delivery.workflow == self.on.workflow:
                return delivery
        return None
