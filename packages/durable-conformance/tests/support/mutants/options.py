"""Mutants of start options, tags, queues and retention."""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import timedelta

from durable_conformance import _reference as reference
from durable_conformance.memory import _starts
from durable_conformance.memory._queue import Queue
from durable_core.keys import INPUT, LIFE, OUTCOME, STARTED
from mutants.harness import Transaction
from mutants.registry import as_current, ledger, mutant, then, without
from mutants.store import RULES, Datastore, Durable, Link

ZERO = timedelta(0)


def with_options(**changes):
    def start(old, state, now, given):
        return old(state, now, replace(given, options=replace(given.options, **changes)))

    return start


def changed(change):
    """Make a function that changes the state that a transition returns."""

    def transition(old, *arguments, **options):
        state, answer = old(*arguments, **options)
        return change(state), answer

    return transition


async def one_by_one(old, self, starts):
    return [(await old(self, [start]))[0] for start in starts]


def wakes(old, state, now, given):
    had_input = INPUT in state.ledger.records
    state, answer = old(state, now, given)
    return RULES.make_due(state, now) if had_input else state, answer


def overwrites(old, state, now, given):
    return old(without(state, INPUT), now, given)


def early(old, self, workflow, wakeup, now, ahead):
    return old(self, workflow, wakeup and replace(wakeup, due=wakeup.due - ahead), now, ahead)


def timers_wait(old, self, workflow, wakeup, now, ahead):
    return old(self, workflow, wakeup, now, ZERO if wakeup and wakeup.due > now else ahead)


def gives_a_life(old, state, now, **options):
    after, entry = old(state, now, **options)
    if INPUT not in state.ledger.records:
        after, _ = RULES.supply(after, now, LIFE, options["first_life"])
    return after, entry


def ends_the_delay(old, state, now, **options):
    state, entry = old(state, now, **options)
    return RULES.make_due(state, now), entry


def always_anew(old, state, now, **options):
    return old(_starts.emptied(state, now), now, **options)


def forgets(old, self, *arguments):
    self.remembers = False
    return old(self, *arguments)


mutant("STA-ATOMIC", "the note is lost", _starts, start=with_options(note=None))
mutant("STA-ATOMIC", "a bad start leaves those before it", Durable, start_many=one_by_one)
mutant(
    "STA-ATOMIC",
    "a joined start does not wait for the commit",
    Transaction,
    start_many=lambda _, self, starts: self.durable.start_many(starts),
)
mutant("STA-ONCE", "a second start ends the delay", _starts, start=wakes)
mutant("STA-ONCE", "the last input wins", _starts, start=overwrites)
mutant("STA-QUEUE", "always the caller's", Durable, _queue_for=lambda _, self, start: self._queue)
mutant("STA-DELAY", "due at once", _starts, start=with_options(delay=ZERO))
mutant("STA-AHEAD", "a timer waits behind the backlog", Queue, put=timers_wait)
mutant("STA-AHEAD", "a timer is brought forward", Queue, put=early)
mutant(
    "STA-AHEAD",
    "a restart forgets it",
    RULES,
    restart_turn=changed(lambda state: ledger(state, ahead=ZERO)),
)
mutant("STA-PRIORITIZE", "it is ignored", _starts, prioritized=lambda _, state, ahead: state)
mutant(
    "STA-PRIORITIZE",
    "zero is ignored",
    _starts,
    prioritized=lambda old, state, ahead: old(state, ahead) if ahead else state,
)
mutant(
    "STA-NOTE",
    "a restart removes it",
    RULES,
    restart_turn=changed(lambda state: without(state, STARTED)),
)
mutant("STA-DELIVER", "whatever has no input gets a life", _starts, deliver_or_start=gives_a_life)
mutant("STA-DELIVER", "the first message ends the delay", _starts, deliver_or_start=ends_the_delay)
mutant(
    "STA-DELIVER",
    "a first run has no life",
    _starts,
    deliver_or_start=changed(lambda state: without(state, LIFE)),
)
mutant(
    "STA-DELIVER",
    "messages without an id share a life",
    Datastore,
    first_life=lambda old, self, workflow, once: old(self, workflow, once or "none"),
)
mutant(
    "STA-AGAIN",
    "inbox keys begin again",
    _starts,
    emptied=lambda old, *rest: ledger(old(*rest), gone=0),
)
mutant("STA-AGAIN", "every sender begins a run", _starts, deliver_or_start=always_anew)
mutant("STA-AGAIN", "the wakeup in the old queue stays", Datastore, _woken_in=lambda *_: [])
mutant("STA-ENDING", "the pass may finish", _starts, stop_ending_pass=lambda _, state, now: state)
mutant("STA-REPEAT", "a repeat begins a new run", _starts, is_repeat=lambda *_: False)
mutant(
    "STA-REPEAT",
    "a new run keeps only the ids of the last one",
    _starts,
    emptied=lambda old, state, now: old(ledger(state, sent=()), now),
)
mutant("STA-REPEAT", "a lost reply doubles the message", Link, change=forgets)

# --------------------------------------------------------------------------------------------- tags


def tags_too(old, state, now, given):
    state, answer = old(state, now, given)
    return ledger(state, tags=tuple(given.options.tags.items())), answer


def any_tag(_, state, tags, contains):
    return contains in state.workflow and any(one in state.ledger.tags for one in tags.items())


def joined_by_equals(_, state, tags, contains):
    return {"=".join(one) for one in tags.items()} <= {"=".join(one) for one in state.ledger.tags}


mutant(
    "TAG-SET",
    "a call replaces all tags",
    _starts,
    tag=lambda old, state, *rest: old(ledger(state, tags=()), *rest),
)
mutant(
    "TAG-SET",
    "a superseded pass sets tags",
    _starts,
    tag=lambda old, state, holder, tags: old(state, as_current(state, holder), tags),
)
mutant(
    "TAG-KEPT",
    "a restart removes them",
    RULES,
    restart_turn=changed(lambda state: ledger(state, tags=())),
)
mutant("TAG-KEPT", "a second start replaces them", _starts, start=tags_too)
mutant("TAG-FIND", "one of the tags is enough", _starts, matches=any_tag)
mutant("TAG-FIND", "name and value are one text", _starts, matches=joined_by_equals)
mutant(
    "TAG-FIND",
    "only in the caller's queue",
    Durable,
    workflows=then(lambda page, _: [one for one in page if not one.other_queue]),
)
mutant(
    "TAG-CONTAINS",
    "letter case is ignored",
    _starts,
    matches=lambda _, state, tags, contains: contains.lower() in state.workflow.lower(),
)

# ----------------------------------------------------------------------------- queues and retention


def ignores_the_pause(old, self, now):
    self.paused = False
    return old(self, now)


async def polls(old, self, wait, *rest, **options):
    for _ in range(100):
        await asyncio.sleep(0)
        await old(self, ZERO, *rest, **options)
    return await old(self, wait, *rest, **options)


async def finds_by_prefix(_old, self, workflow):
    return next(iter(await self.workflows(prefix=workflow, limit=1)), None)


async def sweeps_at_once(old, self, *rest, **options):
    if self.memory.retention:
        self.memory.sweep(self.memory.clock.now())
    return await old(self, *rest, **options)


def deletes_in_batches(size, *, pause):
    """Make a `begin` that deletes so many expired workflows, and then none for `pause(period)`."""

    async def begin(old, self, *rest, **options):
        period, now = self.memory.retention, self.memory.clock.now()
        if period and now >= vars(self).get("next_batch", now):
            self.next_batch = now + pause(period)
            expired = [name for name, at in self.memory.ended.items() if at + period <= now]
            for workflow in expired[:size]:  # without a wait, in which it could start again
                del self.memory.ended[workflow]
                self.memory.change(workflow, self._queue, lambda state, _: reference.delete(state))
        return await old(self, *rest, **options)

    return begin


def notes_the_end(_old, self, workflow, ledger, now):
    """Take the place of the expiry, so that only `deletes_in_batches` deletes."""
    if OUTCOME in ledger.records:
        self.ended.setdefault(workflow, now)
    else:  # it was started again
        self.ended.pop(workflow, None)


mutant(
    "QUE-LAPSES",
    "always zero",
    Durable,
    workflows=then(lambda page, _: [replace(one, lapses=0) for one in page]),
)
mutant(
    "QUE-LIST",
    "a paused queue without work is left out",
    Datastore,
    queues=lambda old, self: [one for one in old(self) if one.due or one.asked],
)
mutant(
    "QUE-WORKFLOWS",
    "those that wait are left out",
    Durable,
    queue_workflows=then(lambda page, _: [one for one in page if one.state != "waiting"]),
)
mutant("CAT-TAKEN", "only one is listed", Durable, taken_workflows=then(lambda page, _: page[:1]))
mutant("CAT-LOOKUP", "the id is a prefix", Durable, look_up=finds_by_prefix)
mutant(
    "CAT-LOOKUP",
    "another queue is not named",
    Durable,
    look_up=then(lambda one, _: one and replace(one, other_queue="")),
)
mutant("QUE-PAUSE", "workflows are given out", Queue, pop=ignores_the_pause)
mutant("QUE-PAUSE", "begin polls", Durable, begin=polls)
mutant("QUE-RESUME", "nobody is woken", Queue, wake_sleepers=lambda *_: None)
mutant("DUR-RETENTION", "nothing goes", Datastore, _keep_expiry=lambda *_: None)
mutant("DUR-RETENTION", "it goes at once", Durable, begin=sweeps_at_once)
mutant(
    "DUR-RETENTION",
    "only 100 go in a period or a minute",
    Durable,
    begin=deletes_in_batches(100, pause=lambda period: min(period, timedelta(minutes=1))),
).also(Datastore, _keep_expiry=notes_the_end)
