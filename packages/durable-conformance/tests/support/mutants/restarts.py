"""Mutants of restart, of what is sent only when it is asked for, and of the catalog's views."""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import timedelta

from durable_conformance._reference import FENCED
from durable_core.contract import Minute
from durable_core.errors import NotEncodable
from durable_core.keys import LIFE, OUTCOME
from durable_split import SplitDurable
from mutants.harness import SplitHarness
from mutants.registry import as_current, claimed, ledger, mutant, records, then, without, woken
from mutants.store import RULES, Checkpointer, Datastore, Durable

HOUR = timedelta(hours=1)

# ------------------------------------------------------------------------------------------ restart


def restarting(change):
    """restart with another end: `change(state before, state after)`, where it is not refused."""

    def restart(old, state, *rest):
        after, refused = old(state, *rest)
        return (after if refused else change(state, after)), refused

    return restart


def forgets_parent(old, state, *rest):
    after, refused = old(state, *rest)
    return (after if refused else without(after, "parent:")), refused


def keeps_its_life(old, state, now, holder, first, *rest):
    before = state.ledger.records
    return old(
        state, now, holder, {**first, LIFE: before[LIFE]} if LIFE in before else first, *rest
    )


def remembers_a_day(old, state, now, *rest):
    recent = tuple(one for one in state.ledger.sent if now - one.at < 24 * HOUR)
    return old(ledger(state, sent=recent), now, *rest)


async def refused_releases(old, self, turn, value, **after):
    try:
        return await old(self, turn, value, **after)
    except NotEncodable:
        await self.checkpointer.release(turn.holder)
        raise


async def in_two_commits(old, self, holder, value, **after):
    self.memory.change(holder.workflow, None, lambda state, _: (records(state, []), None))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    return await old(self, holder, value, **after)


def repeated_is_fenced(old, state, *rest):
    return old(state, *rest) if state.ledger.claim and state.ledger.claim.held else (state, FENCED)


def of_a_turn(_, state, now, turn, *rest):
    """restart_turn by whatever restart is."""
    after, refused = RULES.restart(state, now, turn.holder, *rest)
    return (after if refused else RULES.wake_at(after, now, turn.delivery, now)), refused


mutant(
    "CKP-APPEND-ABOVE",
    "numbers messages from one again after a restart",
    RULES,
    restart=restarting(lambda _, after: ledger(after, gone=0)),
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART",
    "unread messages go too",
    RULES,
    restart=lambda old, state, now, holder, first, _: old(state, now, holder, first, "inbox:~"),
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART",
    "read messages stay",
    RULES,
    restart=lambda old, *rest: old(*rest[:4]),
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART",
    "the attempts of the old life count",
    RULES,
    restart_turn=restarting(lambda before, after: woken(after, attempt=before.wakeup.attempt)),
)
mutant(
    "DUR-RESTART",
    "forgets who waits for the end",
    RULES,
    restart=forgets_parent,
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART",
    "all lives but the first are the same one",
    RULES,
    restart=keeps_its_life,
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART",
    "wakes nobody",
    RULES,
    restart_turn=restarting(lambda _, after: replace(after, wakeup=None)),
)
mutant(
    "DUR-RESTART",
    "an input that is refused leaves the claim released",
    Durable,
    restart=refused_releases,
)
mutant(
    "DUR-RESTART-FENCED",
    "a superseded pass begins again",
    RULES,
    restart=lambda old, state, now, holder, *rest: old(
        state, now, as_current(state, holder), *rest
    ),
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART-FENCED",
    "lands after another end of the turn",
    RULES,
    restart=lambda old, state, *rest: old(claimed(state, held=True), *rest),
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART-FENCED",
    "begins a finished workflow again",
    RULES,
    restart=lambda old, state, *rest: old(without(state, OUTCOME), *rest),
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART-FENCED",
    "a repeated restart is fenced",
    RULES,
    restart=repeated_is_fenced,
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART-ONCE",
    "forgets who sent what",
    RULES,
    restart=restarting(lambda _, after: ledger(after, sent=())),
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART-ONCE",
    "remembers for a day only",
    RULES,
    restart=remembers_a_day,
    restart_turn=of_a_turn,
)
mutant(
    "DUR-RESTART-ONCE",
    "knows the messages of one life only",
    RULES,
    restart=restarting(
        lambda before, after: ledger(after, sent=after.ledger.sent[len(before.ledger.sent) :])
    ),
    restart_turn=of_a_turn,
)
mutant(
    "CKP-RESTART",
    "forgets first, and writes the new input a little later",
    Checkpointer,
    restart=in_two_commits,
)
mutant(
    "CKP-RESTART",
    "keeps the claim",
    RULES,
    restart=restarting(lambda _, after: claimed(after, held=True)),
)

# -------------------------------------------------------------------------------------------- asked


def any_kind(old, state, now, key, *rest):
    return (
        None
        if key in [wait.key for wait in state.ledger.said.waiting]
        else old(state, now, key, *rest)
    )


def answered_is_refused(old, state, now, key, *rest):
    return (
        old(without(state, key), now, key, *rest)
        if key in state.ledger.records
        else old(state, now, key, *rest)
    )


def forgets_what_went(old, state, *rest):
    return old(replace(state, ledger=replace(state.ledger, sent=())), *rest)


def forgets_the_question(old, *rest):
    state = old(*rest)
    return replace(state, ledger=replace(state.ledger, said=replace(state.ledger.said, waiting=())))


def strangers_are_welcome(old, *rest):
    refused = old(*rest)
    return refused if refused and refused.state else None


def like_a_message(old, state, now, key, *rest):
    return old(state, now, None if key and key.startswith("cancel:") else key, *rest)


async def asks_nobody(old, self, workflow, key, value, *, asked=False, **ahead):
    return await old(self, workflow, key, value, **ahead)


mutant("DUR-ARRIVE-ASKED", "takes what nobody asked for", RULES, unasked=lambda *_: None)
mutant(
    "DUR-ARRIVE-ASKED", "takes the name of a message for that of a value", RULES, unasked=any_kind
)
mutant("DUR-ARRIVE-ASKED", "refuses what is answered already", RULES, unasked=answered_is_refused)
mutant(
    "DUR-ARRIVE-ASKED", "makes a workflow of an unknown id", RULES, unasked=strangers_are_welcome
)
mutant(
    "DUR-ARRIVE-ASKED",
    "a pair takes what it cannot know to be asked for",
    SplitDurable,
    on=SplitHarness,
    arrive=asks_nobody,
)
mutant("DUR-ARRIVE-ASKED", "a failure forgets the question", RULES, fail=forgets_the_question)
mutant("DUR-ARRIVE-ENGINE", "a failed workflow cannot be cancelled", RULES, unasked=like_a_message)
mutant(
    "DUR-ARRIVE-QUEUE",
    "wakes it where nobody knows it",
    RULES,
    pause=lambda old, *rest: old(*rest[:-1]),
)
mutant("DUR-ARRIVE-QUEUE", "a new one goes to the caller", Datastore, _woken_in=lambda *_: [])
mutant("DUR-REVIVE", "delete misses the other queues", Datastore, _woken_in=lambda *_: [])
mutant("DUR-REVIVE", "revives nothing", Durable, revive=lambda old, self, _: old(self, "nobody"))
mutant(
    "DUR-ARRIVE-AHEAD", "goes behind all others", RULES, arrive=lambda old, *rest: old(*rest[:4])
)
mutant(
    "DUR-ARRIVE-AHEAD",
    "goes to the very front",
    RULES,
    arrive=lambda old, *rest: old(*rest[:4], HOUR),
)
mutant("DUR-DELIVER-ASKED", "takes a message that nobody will read", RULES, unasked=lambda *_: None)
mutant(
    "DUR-DELIVER-ASKED",
    "refuses a repeat after the end",
    RULES,
    unasked=lambda old, *rest: old(*rest[:3]),
)
mutant(
    "DUR-DELIVER-ASKED",
    "refuses a repeat of what went with a restart",
    RULES,
    unasked=forgets_what_went,
)

# -------------------------------------------------------------------------------------------- views


def never_retrying(page, *_):
    return [replace(one, state="sleeping") if one.state == "retrying" else one for one in page]


def since_ever(old, states, since):
    return old(states, since - 24 * HOUR)


def forgets_nobody(old, states, now, asked):
    return old(states, now, dict.fromkeys(asked, now))


mutant("CAT-LIST", "one that is tried again is asleep", Durable, workflows=then(never_retrying))
mutant(
    "CAT-COUNTS",
    "leaves out states that nobody is in",
    Durable,
    counts=then(lambda found, *_: {k: v for k, v in found.items() if v}),
)
mutant(
    "CAT-COUNTS",
    "one that has finished is waiting too",
    Durable,
    counts=then(lambda found, *_: {**found, "waiting": found["waiting"] + found["finished"]}),
)
mutant(
    "CAT-RECENT", "the first to move comes first", Durable, recent=then(lambda page, *_: page[::-1])
)
mutant(
    "CAT-RECENT",
    "a page begins with the last line of the one before",
    RULES,
    recent=lambda old, states, now, before, limit: old(
        states, now, before and (before[0], before[1] + "~"), limit
    ),
)
mutant(
    "CAT-DUE",
    "in the order of their ids",
    Durable,
    due=then(lambda page, *_: sorted(page, key=lambda one: one.workflow)[::-1]),
)
mutant(
    "CAT-DUE",
    "whatever is due by now",
    RULES,
    due=lambda old, states, now, _, limit: old(states, now, now, limit),
)
mutant("CAT-ENDED", "counts from the beginning of time", RULES, ended=since_ever)
mutant(
    "CAT-ENDED",
    "who was given up has finished",
    Durable,
    ended=then(
        lambda minutes, *_: [Minute(one.at, one.finished + one.failed, 0) for one in minutes]
    ),
)
mutant(
    "CAT-WORKERS",
    "only those that hold a workflow",
    Durable,
    workers=then(lambda seen, *_: [one for one in seen if one.holds]),
)
mutant("CAT-WORKERS", "whoever asked once", RULES, workers=forgets_nobody)
