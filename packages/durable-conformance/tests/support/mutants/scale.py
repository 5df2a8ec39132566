"""Mutants that need a long history, many waiting callers, or a turn that outlasts its lease."""
# mypy: ignore-errors

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from datetime import timedelta
from functools import partial
from types import SimpleNamespace

from mutants.harness import LabHarness
from mutants.registry import listed, mutant, records, woken
from mutants.store import Checkpointer, Datastore, Durable, Scheduler
from mutants.together import change

# ---------------------------------------------------------------------------------- ANY-WHOLE-LARGE


def removes_a_page_first(old, self, *arguments, **options):
    """Commits the removal of some steps of each long history before the call."""
    for workflow in list(self.memory._ledgers):
        kept = listed(self.memory.see(workflow))
        if len(kept) > 1_000:
            del kept[1:500]
            change(self, workflow, lambda state, kept=kept: records(state, kept))
    return old(self, *arguments, **options)


def leaves_a_long_stream(old, self, workflow, before, after, now):
    old(self, workflow, before, after, now)
    if len(before.stream) > 1_000 and not after.stream:
        self._ledgers[workflow] = replace(after, stream=before.stream)


def expires_only_short_histories(old, self, workflow, kept, now):
    if len(kept.records) <= 1_000:
        old(self, workflow, kept, now)


def frees_a_page_of_slots(old, self, holder, name, step, most, keep):
    is_beyond_the_page = len(self._slots) > 1_000
    return old(self, holder, name, step, most, timedelta(days=1) if is_beyond_the_page else keep)


def leaves_slots_beyond_a_page(old, self, turn, *arguments, **options):
    for name in list(self.memory._slots)[1_000:]:
        self.memory.enter(turn.holder, name, "left", 2, self._lease)
    return old(self, turn, *arguments, **options)


def keeps_a_page_of_message_ids(old, self, start, message, *, once=None):
    kept = listed(self.memory.see(start.workflow))
    if len(kept) > 1_000:
        self.memory.store.forgotten = [one.once for one in kept if one.once][1_000:]
    is_forgotten = once in getattr(self.memory, "forgotten", ())
    return old(self, start, message, once=None if is_forgotten else once)


def deletes_a_page_of_message_ids(old, self, workflow, before, after, now):
    """The page is in the order of the ids, and not of their arrival."""
    old(self, workflow, before, after, now)
    if len(before.records) > 1_000 and not len(after.records):
        sent = sorted(
            (one for one in before.records.since(0) if one.once), key=lambda one: one.once
        )
        self._ledgers[workflow] = replace(after, sent=tuple(sent[1_000:]))


def trims_a_page(old, self, holder, step, encoded, keep):
    length = len(self.see(holder.workflow).ledger.stream) + len(encoded)
    return old(self, holder, step, encoded, max(keep, length - 1_000))


for owner, methods in {
    Durable: ("delete", "restart", "file_and_restart", "sweep", "deliver_or_start"),
    Checkpointer: ("discard", "restart"),
}.items():
    for method in methods:
        text = f"{owner.__name__}.{method} takes two commits for a long history"
        mutant("ANY-WHOLE-LARGE", text, owner, **{method: removes_a_page_first})
mutant(
    "ANY-WHOLE-LARGE", "delete leaves a long stream", Datastore, _keep_ledger=leaves_a_long_stream
)
mutant(
    "ANY-WHOLE-LARGE",
    "a long history outlasts its retention",
    Datastore,
    _keep_expiry=expires_only_short_histories,
)
mutant(
    "ANY-WHOLE-LARGE",
    "delete removes the ids of 1,000 messages",
    Datastore,
    _keep_ledger=deletes_a_page_of_message_ids,
)
mutant("ANY-WHOLE-LARGE", "1,000 slots end with a pass", Datastore, enter=frees_a_page_of_slots)
mutant("ANY-WHOLE-LARGE", "pause frees 1,000 slots", Durable, pause=leaves_slots_beyond_a_page)
mutant(
    "ANY-WHOLE-LARGE",
    "a new run keeps the ids of 1,000 messages",
    Durable,
    deliver_or_start=keeps_a_page_of_message_ids,
)
mutant("STR-PUBLISH-KEEP", "a call removes 1,000 entries at most", Datastore, publish=trims_a_page)

# -------------------------------------------------------------------------------------- ANY-WAITERS


async def holds_one_of_100_connections(old, self, *arguments, **options):
    async with vars(self).setdefault("connections", asyncio.Semaphore(100)):
        return await old(self, *arguments, **options)


async def refuses_the_101st(old, self, *arguments, **options):
    if "connections" in vars(self) and self.connections.locked():
        raise ConnectionError("too many clients")
    return await holds_one_of_100_connections(old, self, *arguments, **options)


class WithGreedyWatchers(Durable):
    def watching(self, _workflow, /):
        watch = partial(refuses_the_101st, Durable.watch, self)
        return nullcontext(SimpleNamespace(result=self.result, watch=watch))


class GreedyWatchersHarness(LabHarness):
    durable = WithGreedyWatchers


mutant("ANY-WAITERS", "each watcher opens a connection", on=GreedyWatchersHarness)
for owner, methods in {Durable: ("begin", "finish"), Scheduler: ("next_delivery", "renew")}.items():
    text = f"the callers of {methods[0]} use up the pool that {methods[1]} needs"
    mutant("ANY-WAITERS", text, owner, **dict.fromkeys(methods, holds_one_of_100_connections))
for owner, method in [
    (Durable, "watch"),
    (Durable, "begin"),
    (Scheduler, "next_delivery"),
    (Checkpointer, "published"),
]:
    text = f"each {method} opens a connection, of which the server allows 100"
    mutant("ANY-WAITERS", text, owner, **{method: refuses_the_101st})
mutant(
    "ANY-WAITERS",
    "the 101st watch waits for the end of another",
    Durable,
    watch=holds_one_of_100_connections,
)

# ------------------------------------------------------------------------------------ DUR-KEEP-LONG


async def forgets_a_newer_wakeup(old, self, turn, **options):
    state = self.memory.see(turn.holder.workflow, self._queue)
    self.memory.put(woken(state, newer=False), self._queue)
    return await old(self, turn, **options)


async def resets_the_counts(old, self, turn, **options):
    renewed = await old(self, turn, **options)
    return renewed and replace(renewed, delivery=replace(renewed.delivery, attempt=1, lapses=0))


def ends_with_the_first_lease(old, self, now, place):
    first = vars(self).setdefault("first_expiries", {}).setdefault(place, old(self, now, place))
    return old(self, now, place) if first and first > now else None


def prolongs_one_step(old, self, now, place):
    first_steps = vars(self).setdefault("first_steps", {})
    if not place.step or first_steps.setdefault(place.token, place.step) == place.step:
        return old(self, now, place)
    return ends_with_the_first_lease(old, self, now, place)


async def extends_the_budget(old, self, turn, **options):
    await self.checkpointer.extend(turn.holder, self._lease, self._lease)
    return await old(self, turn, **options)


async def adds_a_lease(old, self, turn, **options):
    state = self.memory.see(turn.holder.workflow, self._queue)
    self.memory.put(woken(state, due=state.wakeup.due + self._lease), self._queue)
    return await old(self, turn, **options)


mutant("DUR-KEEP-LONG", "each renew adds a lease", Durable, renew=adds_a_lease)
mutant("DUR-KEEP-LONG", "only one step keeps its slots", Datastore, _lapses_at=prolongs_one_step)
mutant("DUR-KEEP-LONG", "renew extends the budget", Durable, renew=extends_the_budget)
mutant("DUR-KEEP-LONG", "renew forgets a newer wakeup", Durable, renew=forgets_a_newer_wakeup)
mutant("DUR-KEEP-LONG", "renew resets the counts", Durable, renew=resets_the_counts)
mutant(
    "DUR-KEEP-LONG", "no heartbeat prolongs a slot", Datastore, _lapses_at=ends_with_the_first_lease
)
