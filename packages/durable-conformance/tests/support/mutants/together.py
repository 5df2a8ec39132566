"""Mutants that show only with two features, two clients, a later request or a URL."""
# mypy: ignore-errors

import asyncio
from dataclasses import replace
from datetime import timedelta
from itertools import islice

from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core.contract import Finished, Recorded
from durable_core.keys import INPUT, LIFE
from mutants.harness import LabHarness
from mutants.registry import claimed, ledger, mutant, then
from mutants.store import RULES, Checkpointer, Durable, Scheduler

# ---------------------------------------------------------------------------------- random programs

# They compare with the memory store, which a mutant of `RULES` would change too.


def change(store, workflow, step):
    store.memory.change(workflow, None, lambda state, _: (step(state), None))


async def stops_at_an_existing_id(old, self, starts):
    for one in starts:
        self._encoded(one)
    exists = [INPUT in self.memory.see(one.workflow).ledger.records for one in starts]
    count = exists.index(True) + 1 if any(exists) else len(starts)
    return [*await old(self, starts[:count]), *(Recorded(s.value, True) for s in starts[count:])]


async def caches_results(old, self, workflow):
    results = vars(self).setdefault("results", {})
    if isinstance(found := await old(self, workflow), Finished):
        results.setdefault(workflow, found)
    return results.get(workflow, found)


def without_the_codec(old, self, *arguments, **options):
    return old(MemoryCheckpointer(self.memory, home=self._home), *arguments, **options)


async def new_run_has_no_priority(old, self, start, *rest, **once):
    if RULES.result(self.memory.see(start.workflow)):
        start = replace(start, ahead=timedelta(0))
    return await old(self, start, *rest, **once)


async def second_restart_drops_tags(old, self, turn, *rest, **after):
    is_second = LIFE in self.memory.see(turn.holder.workflow).ledger.records
    await old(self, turn, *rest, **after)
    if is_second:
        change(self, turn.holder.workflow, lambda state: ledger(state, tags=()))


async def waits_are_no_heartbeat(old, self, turn, waiting=None):
    before = self.memory.see(turn.holder.workflow).ledger.claim
    renewed = await old(self, turn, waiting=waiting)
    if renewed and waiting:
        change(self, turn.holder.workflow, lambda state: claimed(state, seen=before.seen))
    return renewed


async def leaves_for_all_of_that_name(old, self, holder, name, step):
    for place in list(self.memory._slots.get(name, ())):
        await old(self, replace(holder, workflow=place.workflow, token=place.token), name, step)


async def message_ends_the_wait(old, self, workflow, *rest, **options):
    await self.withdraw(workflow, "m")
    return await old(self, workflow, *rest, **options)


def by_its_name(old, self, turn, *rest, **options):
    claim = self.memory.see(turn.holder.workflow).ledger.claim
    if claim and claim.worker == turn.holder.worker:
        turn = replace(turn, holder=replace(turn.holder, token=claim.token))
    return old(self, turn, *rest, **options)


async def put_back_forgets_attempts(old, self, turn):
    await old(self, replace(turn, delivery=replace(turn.delivery, attempt=1, lapses=0)))


def together(text, owner, **functions):
    mutant("ANY-TOGETHER", text, owner, **functions)


together("a batch stops at an existing id", Durable, start_many=stops_at_an_existing_id)
together("a result is cached for ever", Durable, result=caches_results)
together(
    "streams bypass the codec", Checkpointer, publish=without_the_codec, published=without_the_codec
)
together("a new run has no priority", Durable, deliver_or_start=new_run_has_no_priority)
together("the second restart drops the tags", Durable, restart=second_restart_drops_tags)
together("a renewal with waits is no heartbeat", Durable, renew=waits_are_no_heartbeat)
together("a step frees the slots of its namesakes", Checkpointer, leave=leaves_for_all_of_that_name)
together("a message removes a waiter from its list", Durable, deliver=message_ends_the_wait)
together("a worker's name counts as its token", Durable, pause=by_its_name)
together("put_back forgets the attempts", Durable, put_back=put_back_forgets_attempts)
mutant(
    "CKP-RECORD-ONCE",
    "the loser's client returns its own value",
    Checkpointer,
    record=then(lambda found, self, holder, key, value: replace(found, value=value)),
)
mutant(
    "SCH-READY-EVENTUALLY",
    "the client revives with each wakeup",
    Scheduler,
    make_due=lambda old, self, workflow, **_: old(self, workflow, revive=True),
)
mutant(
    "DUR-TURN-FENCED",
    "any turn of the same worker may end the pass",
    Durable,
    **dict.fromkeys(("finish", "restart", "pause", "fail", "hand_back"), by_its_name),
)

# ---------------------------------------------------------------------------------- a later request


async def reruns_its_transaction(old, self, workflow, *rest, **options):
    await self.checkpointer.load(workflow)
    self.memory.again()  # the reply to BEGIN
    self.memory.remembers = False
    try:
        return await old(self, workflow, *rest, **options)
    finally:
        self.memory.remembers = True


async def lists_and_then_deletes(_old, self, before):
    finished = await self.workflows(state="finished")
    return len([await self.delete(one.workflow) for one in finished if one.last < before])


async def checks_and_then_writes(old, self, holder, key, value, **took):
    if RULES.ask(self.memory.see(holder.workflow), holder, key) is None:
        return await self.supply(holder.workflow, key, value)
    return await old(self, holder, key, value, **took)


async def repeats_without_the_cutoff(old, self, before):
    lost = self.memory.lost
    self.memory.again()
    return await old(self, before + timedelta(days=self.memory.lost - lost))


async def writes_back_what_it_took(old, self, *rest, **options):
    turns = await old(self, *rest, **options)
    states = [self.memory.see(one.holder.workflow, self._queue) for one in turns]
    await asyncio.sleep(0)
    for state in states:
        if not self.memory.see(state.workflow).ledger.records:
            self.memory.put(state, self._queue)
    return turns


mutant("ANY-REPEAT", "a repeated sweep has no cutoff", Durable, sweep=repeats_without_the_cutoff)
mutant("ANY-RACE", "a take brings a deleted workflow back", Durable, begin=writes_back_what_it_took)
mutant("ANY-REPEAT", "a lost COMMIT is run again", Durable, deliver=reruns_its_transaction)
mutant("ANY-RACE", "sweep deletes a new run", Durable, sweep=lists_and_then_deletes)
mutant("ANY-RACE", "a record outlives a delete", Checkpointer, record=checks_and_then_writes)
mutant(
    "ANY-MANY",
    "a load ends after 10,000 records",
    Checkpointer,
    load=then(lambda found, *_: dict(islice(found.items(), 10_000))),
)

# --------------------------------------------------------------------------------------- the opener


def ignoring(option):
    def open_url(old, self, at, **options):
        options.pop(option, None)
        return old(self, at, **options)

    return open_url


for _option in ("queue", "lease", "codec", "create"):
    mutant("ANY-OPENER", f"it ignores {_option}", LabHarness, open_url=ignoring(_option))
