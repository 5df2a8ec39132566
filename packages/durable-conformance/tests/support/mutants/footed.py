"""The lab's store with `Footed`. Each rule is a method, so that a mutant can replace it."""
# mypy: ignore-errors

import asyncio
from functools import partial

from durable_conformance._support.suspensions import Waits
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
        one = self.record_of(workflow, key)
        return one is not None and stamp in (str(one.token), one.value)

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

    async def guarded(self, holder, call, write):
        """Returns what a write has named, and its reply. The server checks when it executes it."""

        async def check_again():
            self.check_on_server(holder, call)

        named = self.check(holder, call)
        return named, await Waits().follow(write(), check_again)

    def check_on_server(self, holder, call):
        self.check(holder, call)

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
        records = self.memory.see(workflow).ledger.records
        return records.record(key) if key in records else None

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
        is_repeat = self.is_repeat(holder, key)
        write = partial(super().record, holder, key, value, took=took)
        named, recorded = await self.guarded(holder, "record", write)
        record = self.record_of(holder.workflow, key)
        await asyncio.sleep(0)  # the reply is on its way
        self.note(holder, record, () if is_repeat else named)
        return recorded

    def is_repeat(self, holder, key):
        return self.record_of(holder.workflow, key) is not None

    async def transact(self, holder, key, effect, /):
        write = partial(super().transact, holder, key, effect)
        named, value = await self.guarded(holder, "transact", write)
        self.note(holder, self.record_of(holder.workflow, key), named)
        return value

    async def renew(self, holder, alive, /):
        return await super().renew(holder, alive) and self.holds(holder, "renew")

    async def extend(self, holder, budget, alive, /):
        return await super().extend(holder, budget, alive) and self.holds(holder, "extend")

    async def restart(self, holder, value, /, *, after=None):
        await self.guarded(holder, "restart", partial(super().restart, holder, value, after=after))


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
        self.note_turns(turns)
        return turns

    def note_turns(self, turns):
        for turn in turns:
            self.checkpointer.begin(turn.holder)

    async def renew(self, turn, /, *, waiting=None):
        if not self.checkpointer.holds(turn.holder, "keep"):
            return None
        return await super().renew(turn, waiting=waiting)

    async def finish(self, turn, value, /, *, seen=None):
        return await self.ending("finish", turn, value, seen=seen)

    async def ending(self, call, turn, /, *arguments, **options):
        write = partial(getattr(super(), call), turn, *arguments, **options)
        _, reply = await self.checkpointer.guarded(turn.holder, call, write)
        return reply

    async def restart(self, turn, value, /, *, after=None):
        await self.ending("restart", turn, value, after=after)

    async def file(self, holder, records, finished, /):
        is_repeat = any(one.key in records for one in self.checkpointer.stored(holder.workflow))
        write = partial(super().file, holder, records, finished)
        named, is_filed = await self.checkpointer.guarded(holder, "file", write)
        if is_filed and not is_repeat:
            self.note_filed(holder, list(records)[-1], named)
        return is_filed

    def note_filed(self, holder, key, named):
        self.checkpointer.footings.of(holder).wrote(key, named)

    async def file_and_restart(self, turn, /, *arguments, **options):
        return await self.ending("file_and_restart", turn, *arguments, **options)

    async def pause(self, turn, due, /, **report):
        await self.ending("pause", turn, due, **report)

    async def fail(self, turn, reason, again_in, /, **report):
        await self.ending("fail", turn, reason, again_in, **report)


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
