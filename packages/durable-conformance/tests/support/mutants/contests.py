"""Mutants that act in a second request on what a first one has found, and check too little."""
# mypy: ignore-errors

import asyncio
from dataclasses import replace
from functools import partial

from durable_core.contract import Recorded
from durable_core.keys import OUTCOME
from mutants.harness import SplitHarness
from mutants.registry import claimed, ledger, listed, mutant, records, woken
from mutants.store import RULES, Checkpointer, Durable, Scheduler

races = partial(mutant, "ANY-RACE")
races_in_a_half = partial(races, on=SplitHarness)


async def request():
    await asyncio.sleep(0)


def at_once(call):
    """Make a call within the current request."""
    try:
        while True:
            call.send(None)
    except StopIteration as returned:
        return returned.value


def edit(part, workflow, change):
    """Change a workflow in the queue of a scheduler. A checkpointer has none."""
    queue = getattr(part, "queue", None)
    part.memory.store.change(workflow, queue, lambda state, now: (change(state, now), None))


def due_ones(scheduler):
    """Give the workflows whose wakeup is due, with their states."""
    store = scheduler.memory.store
    states = [store.see(one, scheduler.queue) for one in store._queue(scheduler.queue).wakeups]
    return [one for one in states if (due := RULES.due_at(one)) and due <= store.clock.now()]


# -------------------------------------------------------------------------------------- a next turn


async def acknowledges_whoever_has_it(old, self, delivery):
    await request()
    found = self.memory.see(delivery.workflow, self.queue).wakeup
    await request()
    current = self.memory.see(delivery.workflow, self.queue).wakeup
    if found and found.receipt == delivery.receipt and current and current.receipt:
        delivery = replace(delivery, receipt=current.receipt)
    at_once(old(self, delivery))


async def takes_what_nobody_has(old, self, wait):
    await request()
    for found in due_ones(self)[:1]:
        await request()
        current = self.memory.see(found.workflow, self.queue).wakeup
        if current and not current.receipt:
            edit(
                self,
                found.workflow,
                lambda state, now: woken(state, due=min(state.wakeup.due, now)),
            )
    return await old(self, wait)


async def revives_what_had_failed(old, self, workflow, *, revive=False, **options):
    await request()
    has_failed = RULES.given_up(self.memory.see(workflow, self.queue)) is not None
    await request()
    if revive and has_failed:
        edit(self, workflow, lambda state, _: RULES.cancel(state))
    at_once(old(self, workflow, revive=revive, **options))


async def claims_what_had_expired(old, self, workflow, *arguments, **options):
    await request()
    found = self.memory.see(workflow)
    has_expired = found.ledger.claim and not RULES.held_until(found, self.memory.clock.now())
    await request()
    current = self.memory.see(workflow).ledger.claim
    if has_expired and current and current.token == found.ledger.claim.token:
        edit(self, workflow, lambda state, _: claimed(state, held=False))
    return at_once(old(self, workflow, *arguments, **options))


async def writes_its_token_back(old, self, holder, alive):
    is_held = await old(self, holder, alive)
    await request()
    if is_held:
        edit(self, holder.workflow, lambda state, _: claimed(state, token=holder.token))
    return is_held


async def writes_its_budget_back(old, self, holder, alive):
    await request()
    found = self.memory.see(holder.workflow).ledger.claim
    is_held = await old(self, holder, alive)
    if is_held:
        edit(self, holder.workflow, lambda state, _: claimed(state, until=found.until))
    return is_held


async def writes_the_expiry_back(old, self, workflow, **options):
    await request()
    found = self.memory.see(workflow, self.queue).wakeup
    await old(self, workflow, **options)
    current = self.memory.see(workflow, self.queue).wakeup
    if found and found.receipt and found.receipt == current.receipt:
        edit(self, workflow, lambda state, _: woken(state, due=found.due))


async def acknowledges_what_had_finished(old, self, *arguments, **options):
    await request()
    finished = [one for one in due_ones(self.scheduler) if OUTCOME in one.ledger.records]
    await request()
    for one in finished:
        edit(self.scheduler, one.workflow, lambda state, _: RULES.cancel(state))
    return await old(self, *arguments, **options)


races_in_a_half("done removes a later delivery", Scheduler, done=acknowledges_whoever_has_it)
races_in_a_half("a take skips a new timer", Scheduler, next_delivery=takes_what_nobody_has)
races_in_a_half("a second revival resets a turn", Scheduler, make_due=revives_what_had_failed)
races_in_a_half("a claim misses a late heartbeat", Checkpointer, claim=claims_what_had_expired)
races_in_a_half("renew brings back an old token", Checkpointer, renew=writes_its_token_back)
races_in_a_half("renew undoes an extension", Checkpointer, renew=writes_its_budget_back)
races_in_a_half("a wakeup undoes a renewal", Scheduler, make_due=writes_the_expiry_back)
races("begin acknowledges a new run as finished", Durable, begin=acknowledges_what_had_finished)

# ---------------------------------------------------------------------------------------- a removal


async def takes_a_removed_winner_for_a_win(old, self, workflow, key, value):
    await request()
    if key in self.memory.see(workflow).ledger.records:
        await request()
        if key not in self.memory.see(workflow).ledger.records:
            return Recorded(self.roundtrip(value), True)
    return at_once(old(self, workflow, key, value))


async def adds_a_repeat_whose_first_has_gone(old, self, workflow, value, *, once=None):
    await request()
    if once and (first := self.memory.see(workflow).ledger.records.sent(once)):
        await request()
        if first.key not in self.memory.see(workflow).ledger.records:
            edit(self, workflow, lambda state, _: ledger(state, sent=()))
    return at_once(old(self, workflow, value, once=once))


async def numbers_a_message_first(old, self, workflow, value, *, once=None):
    await request()
    gone = self.memory.see(workflow).ledger.gone
    await request()
    edit(self, workflow, lambda state, _: ledger(state, gone=gone))
    return at_once(old(self, workflow, value, once=once))


async def keeps_only_the_ids_that_it_has_read(old, self, holder, value, **options):
    await request()
    known = set(self.memory.see(holder.workflow).ledger.records)
    await old(self, holder, value, **options)

    def forget(state, _):
        rows = listed(state)
        return records(
            state, [one if one.key in known else replace(one, once=None) for one in rows]
        )

    edit(self, holder.workflow, forget)


races_in_a_half("a loser wins by a removal", Checkpointer, supply=takes_a_removed_winner_for_a_win)
races_in_a_half(
    "a repeat outlives its first message", Checkpointer, append=adds_a_repeat_whose_first_has_gone
)
races_in_a_half("a message gets a key that was read", Checkpointer, append=numbers_a_message_first)
races_in_a_half(
    "a restart drops the id of a late message",
    Checkpointer,
    restart=keeps_only_the_ids_that_it_has_read,
)

# --------------------------------------------------------------------------------- two large values


async def puts_its_blob_in_the_winners_place(old, self, workflow, key, value):
    def is_large(one):
        return len(str(one)) > 2**16

    recorded = await old(self, workflow, key, value)
    if is_large(value) and is_large(recorded.value):
        encoded = self.encoded(workflow, key, value)

        def overwrite(state, _):
            rows = listed(state)
            return records(
                state, [replace(one, value=encoded) if one.key == key else one for one in rows]
            )

        edit(self, workflow, overwrite)
    return recorded


mutant(
    "ANY-RANGE",
    "a large loser replaces a large winner",
    Checkpointer,
    supply=puts_its_blob_in_the_winners_place,
)
