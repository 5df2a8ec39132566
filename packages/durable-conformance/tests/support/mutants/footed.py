"""The lab's store with `Footed`. Each rule is a method, so that a mutant can replace it."""
# mypy: ignore-errors

import asyncio

from durable_core.backend.footing import Footings
from durable_core.errors import Fenced
from mutants.harness import LabHarness
from mutants.hosting import LabGuest
from mutants.registry import ledger, listed, records
from mutants.store import RULES, Checkpointer, Durable


class FootedCheckpointer(Checkpointer):
    """A stamp is the token of the writer, or the encoded value."""

    def __init__(self, link, **options):
        super().__init__(link, **options)
        self.footings = Footings()

    def stored(self, workflow):
        return listed(self.memory.see(workflow))

    def has(self, workflow, key, stamp):
        return any(
            one.key == key and stamp in (str(one.token), one.value) for one in self.stored(workflow)
        )

    def is_current(self, holder):
        claim = self.memory.see(holder.workflow).ledger.claim
        return claim is not None and claim.token == holder.token and claim.held

    def check(self, holder, call):
        """Returns the marks that the call names. Raises `Fenced`."""
        footing = self.footings.of(holder)
        named = tuple(footing.marks)
        is_intact = all(self.has(holder.workflow, *mark) for mark in named)
        if not is_intact and self.is_current(holder):
            raise footing.lost()
        return named

    def holds(self, holder, call):
        try:
            self.check(holder, call)
        except Fenced:
            return False
        return True

    def begin(self, holder):
        self.footings.begin(holder)

    def note(self, holder, record, named):
        if record.token == holder.token:
            self.note_written(self.footings.of(holder), record, named)
        else:
            self.note_found(self.footings.of(holder), record)

    def note_written(self, footing, record, named):
        footing.wrote(record.key, named)

    def note_found(self, footing, record):
        footing.marks.add((record.key, record.value))

    def note_loaded(self, footing, record):
        footing.loaded(record.key, record.value)

    def record_of(self, workflow, key):
        return next(one for one in self.stored(workflow) if one.key == key)

    async def claim(self, workflow, budget, alive, /, *, worker=""):
        holder = await super().claim(workflow, budget, alive, worker=worker)
        if holder is not None:
            self.begin(holder)
        return holder

    async def load(self, workflow, /, *, skip=0):
        footing = self.footings.open.get(workflow)
        loaded = await super().load(workflow, skip=skip)
        if footing is not None and loaded:
            self.note_loaded(footing, self.stored(workflow)[-1])
        return loaded

    async def record(self, holder, key, value, /, *, took=None):
        named = self.check(holder, "record")
        recorded = await super().record(holder, key, value, took=took)
        record = self.record_of(holder.workflow, key)
        await asyncio.sleep(0)  # the reply is on its way
        self.note(holder, record, named)
        return recorded

    async def transact(self, holder, key, effect, /):
        named = self.check(holder, "transact")
        value = await super().transact(holder, key, effect)
        self.note(holder, self.record_of(holder.workflow, key), named)
        return value

    async def renew(self, holder, alive, /):
        return await super().renew(holder, alive) and self.holds(holder, "renew")

    async def extend(self, holder, budget, alive, /):
        return await super().extend(holder, budget, alive) and self.holds(holder, "extend")

    async def restart(self, holder, value, /, *, after=None):
        self.check(holder, "restart")
        await super().restart(holder, value, after=after)


class FootedGuest(LabGuest):
    async def apply(self, connection, holder, key, work):
        named = self.halves.check(holder, "apply")
        recorded = await super().apply(connection, holder, key, work)
        footing = self.halves.footings.of(holder)
        if recorded.first:
            self.note_applied(footing, key, named)
        else:
            self.halves.note_found(footing, self.halves.record_of(holder.workflow, key))
        return recorded

    def note_applied(self, footing, key, named):
        footing.uncommitted[key] = named


class FootedDurable(Durable):
    async def guest(self):
        return FootedGuest(self, RULES)

    async def begin(self, wait, budget, /, *, limit=1, worker=""):
        turns = await super().begin(wait, budget, limit=limit, worker=worker)
        for turn in turns:
            self.checkpointer.begin(turn.holder)
        return turns

    async def renew(self, turn, /, *, waiting=None):
        if not self.checkpointer.holds(turn.holder, "keep"):
            return None
        return await super().renew(turn, waiting=waiting)

    async def finish(self, turn, value, /, *, seen=None):
        self.checkpointer.check(turn.holder, "finish")
        return await super().finish(turn, value, seen=seen)

    async def restart(self, turn, value, /, *, after=None):
        self.checkpointer.check(turn.holder, "restart")
        await super().restart(turn, value, after=after)

    async def file(self, holder, records, finished, /):
        named = self.checkpointer.check(holder, "file")
        is_filed = await super().file(holder, records, finished)
        if is_filed:
            self.note_filed(holder, list(records)[-1], named)
        return is_filed

    def note_filed(self, holder, key, named):
        self.checkpointer.footings.of(holder).wrote(key, named)

    async def file_and_restart(self, turn, /, *arguments, **options):
        self.checkpointer.check(turn.holder, "file_and_restart")
        return await super().file_and_restart(turn, *arguments, **options)

    async def pause(self, turn, due, /, **report):
        self.checkpointer.check(turn.holder, "pause")
        await super().pause(turn, due, **report)

    async def fail(self, turn, reason, again_in, /, **report):
        self.checkpointer.check(turn.holder, "fail")
        await super().fail(turn, reason, again_in, **report)


class FootedHarness(LabHarness):
    """For the cases of `Footed`."""

    name = "lab that loses writes"
    offers = LabHarness.offers | {"rewind"}
    durable = FootedDurable
    checkpointer = FootedCheckpointer

    async def lose_records(self, at, workflow, count, /):
        state = self.store(at).see(workflow, at.queue)
        self.store(at).put(records(state, listed(state)[:-count]), at.queue)

    async def lose_entries(self, at, workflow, count, /):
        state = self.store(at).see(workflow, at.queue)
        self.store(at).put(ledger(state, stream=state.ledger.stream[:-count]), at.queue)
