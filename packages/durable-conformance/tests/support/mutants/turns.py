"""Mutants of the durable's transitions, of joined clients and of the catalog."""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from datetime import timedelta

from durable_conformance._reference import FENCED, Said, Wakeup
from durable_conformance.memory._queue import Queue
from durable_core.contract import Failed, Finished, Listed, Turn
from durable_core.errors import NotEncodable, Unread
from durable_core.keys import OUTCOME
from mutants.harness import LabHarness, Transaction
from mutants.queue import as_taken, gone, sleeps
from mutants.records import ignores_the_nonce, turns
from mutants.registry import (
    as_current,
    claimed,
    ledger,
    listed,
    mutant,
    records,
    then,
    without,
    woken,
)
from mutants.store import RULES, Durable

ZERO, SECOND, HOUR = timedelta(0), timedelta(seconds=1), timedelta(hours=1)

# ------------------------------------------------------------------------------------------- client


def loser_wakes_nobody(old, state, now, key, *rest):
    after, answer = old(state, now, key, *rest)
    return replace(after, wakeup=state.wakeup) if key in state.ledger.records else after, answer


async def wakes_before_encoding(old, self, workflow, *rest):
    await self.scheduler.make_due(workflow)
    return await old(self, workflow, *rest)


mutant("DUR-ARRIVE", "wakes nobody when the value lost", RULES, arrive=loser_wakes_nobody)
mutant(
    "DUR-ARRIVE",
    "supplies, and wakes nobody",
    RULES,
    arrive=lambda _, *rest: RULES.supply(*rest[:4]),
)
mutant(
    "DUR-ARRIVE",
    "wakes before it is known whether the value can be stored",
    Durable,
    arrive=wakes_before_encoding,
)
mutant(
    "DUR-DELIVER", "appends, and wakes nobody", RULES, deliver=lambda _, *rest: RULES.append(*rest)
)
mutant(
    "DUR-DELIVER",
    "`once` is not handed on",
    Durable,
    deliver=lambda old, self, workflow, value, **_: old(self, workflow, value),
)
mutant(
    "DUR-DELETE",
    "clears the records, leaves the queue",
    RULES,
    delete=lambda _, state: RULES.discard(state),
)
mutant(
    "DUR-DELETE",
    "clears the queue, leaves the records",
    RULES,
    delete=lambda _, state: (gone(state), len(state.ledger.records)),
)
mutant(
    "DUR-DELETE",
    "the pass of the old life still holds the new one",
    RULES,
    delete=lambda _, state: (records(gone(state), []), len(state.ledger.records)),
)

# -------------------------------------------------------------------------------------------- begin


def beginning(change):
    """begin with another end: `change(state before, state after, turn, now)`."""

    def begin(old, state, now, *rest):
        after, turn = old(state, now, *rest)
        return change(state, after, turn, now)

    return begin


def finished_gets_a_turn(old, state, *rest):
    after, turn = old(without(state, OUTCOME), *rest)
    return ledger(after, records=state.ledger.records), turn


def is_held(after, turn):
    return turn is None and after.wakeup is not None


async def more_than_the_limit(old, self, *rest, limit=1, **worker):
    return await old(self, *rest, limit=limit + 1, **worker)


async def loads_before_the_claim(old, self, *rest, **options):
    before = {state.workflow: state.ledger.records for state in self.memory.states(self._queue)}
    await turns(2)
    given = await old(self, *rest, **options)
    return [
        replace(
            turn,
            records=self.checkpointer.view(
                turn.holder.workflow, before.get(turn.holder.workflow, {})
            ),
        )
        for turn in given
    ]


async def counts_a_lapse(old, self, *rest, **options):
    lost = self.memory.losing
    return [
        replace(turn, delivery=replace(turn.delivery, lapses=turn.delivery.lapses + lost))
        for turn in await old(self, *rest, **options)
    ]


def looks_at_so_many(old, self, now):
    self.looks = vars(self).get("looks", 0) + 1
    return old(self, now) if self.looks % 50 else None


def held_ends_the_look(old, self, workflow, queue, *rest):
    turn = old(self, workflow, queue, *rest)
    self.held = turn is None and self.see(workflow, queue).wakeup is not None
    return turn


mutant("DUR-BEGIN", "a finished workflow gets a turn", RULES, begin=finished_gets_a_turn)
mutant(
    "DUR-BEGIN",
    "a held workflow costs an attempt",
    RULES,
    begin=beginning(
        lambda _, after, turn, __: (
            woken(after, attempt=after.wakeup.attempt + 1) if is_held(after, turn) else after,
            turn,
        )
    ),
)
mutant(
    "DUR-BEGIN",
    "polls for a held claim",
    Queue,
    next_due=lambda _, self: None if not self._hints else min(self._hints)[0] - HOUR,
)
mutant(
    "DUR-BEGIN",
    "a held workflow comes back after an hour",
    RULES,
    begin=beginning(
        lambda _, after, turn, now: (
            woken(after, due=now + HOUR) if is_held(after, turn) else after,
            turn,
        )
    ),
)
mutant(
    "DUR-BEGIN",
    "claims with its budget for a window",
    RULES,
    begin=beginning(
        lambda _, after, turn, now: (
            claimed(after, alive=after.ledger.claim.until - now) if turn else after,
            turn,
        )
    ),
)
mutant("DUR-BEGIN", "more than the limit", Durable, begin=more_than_the_limit)
mutant(
    "DUR-BEGIN",
    "a turn without the claim",
    RULES,
    begin=beginning(lambda state, after, turn, _: (replace(after, ledger=state.ledger), turn)),
)
mutant("DUR-BEGIN", "sleeps past what becomes due", Queue, next_due=lambda *_: None)
mutant("DUR-BEGIN", "is not woken when a claim is released", Queue, unpark=lambda *_: None)
mutant(
    "DUR-BEGIN-ALL",
    "looks at fifty rows, and says that there is nothing",
    Queue,
    pop=looks_at_so_many,
)
mutant(
    "DUR-BEGIN-FRESH", "loads before the claim is granted", Durable, begin=loads_before_the_claim
)
mutant(
    "DUR-BEGIN-REPEAT", "a repeated begin takes a second delivery", Durable, begin=ignores_the_nonce
)
mutant("DUR-BEGIN-REPEAT", "a repeated begin counts a lapse", Durable, begin=counts_a_lapse)

# ----------------------------------------------------------------------------------- renew and ends


def renews_the_claim_only(_, state, now, turn, lease):
    after, held = RULES.renew(state, now, turn.holder, lease)
    return after, turn if held else None


def renews_the_delivery_only(old, state, *rest):
    after, kept = old(state, *rest)
    return replace(after, ledger=state.ledger), kept


async def refused_releases(old, self, turn, value, **seen):
    try:
        return await old(self, turn, value, **seen)
    except NotEncodable:
        await self.checkpointer.release(turn.holder)
        raise


def runs_once_more(old, state, now, turn, *rest):
    after, answer = old(state, now, turn, *rest)
    return replace(
        after, wakeup=Wakeup(now)
    ) if state.wakeup and state.wakeup.newer else after, answer


def leaves_it_held(old, state, *rest):
    return replace(old(state, *rest), ledger=state.ledger)


def needs_the_claim(old, state, now, turn, *rest):
    return (
        old(state, now, turn, *rest) if RULES.renew(state, now, turn.holder, SECOND)[1] else state
    )


def keeps_the_count(old, state, now, turn, reason, again_in, *rest):
    return (
        old(state, now, turn, reason, again_in, *rest)
        if again_in is None
        else RULES.hand_back(state, now, turn, again_in)
    )


mutant(
    "DUR-KEEP",
    "renews the delivery although the claim is lost",
    RULES,
    renew_turn=lambda old, state, now, turn, lease: old(
        RULES.renew_delivery(state, now, turn.delivery, lease)[0], now, turn, lease
    ),
)
mutant("DUR-KEEP", "renews the claim only", RULES, renew_turn=renews_the_claim_only)
mutant("DUR-KEEP", "renews the delivery only", RULES, renew_turn=renews_the_delivery_only)
mutant(
    "DUR-FINISH",
    "records, and neither releases nor answers",
    RULES,
    finish=lambda _, state, now, turn, encoded, __: RULES.record(
        state, now, turn.holder, OUTCOME, encoded
    ),
)
mutant(
    "DUR-FINISH",
    "a value that is refused leaves the claim released",
    Durable,
    finish=refused_releases,
)
mutant(
    "DUR-FINISH",
    "a wakeup that came before it runs the workflow again",
    RULES,
    finish=runs_once_more,
    begin=finished_gets_a_turn,
)
mutant(
    "DUR-PAUSE",
    "drops the due time",
    RULES,
    pause=lambda old, state, now, turn, _, *rest: old(state, now, turn, None, *rest),
)
mutant("DUR-PAUSE", "leaves the claim held", RULES, pause=leaves_it_held)
mutant(
    "DUR-PAUSE",
    "without a due time the delivery is left to lapse",
    RULES,
    pause=lambda old, state, now, turn, due, *rest: (
        old(state, now, turn, due, *rest) if due else RULES.release(state, now, turn.holder)
    ),
)
mutant("DUR-FAIL", "keeps the count", RULES, fail=keeps_the_count)
mutant(
    "DUR-FAIL",
    "the attempt that is given is ignored",
    RULES,
    fail=lambda old, *rest: old(*rest[:6]),
)
mutant(
    "DUR-FAIL",
    "gives up although a delay was given",
    RULES,
    fail=lambda old, state, now, turn, reason, _, *rest: old(state, now, turn, reason, None, *rest),
)
mutant(
    "DUR-FAIL",
    "without a delay it is tried again at once",
    RULES,
    fail=lambda old, state, now, turn, reason, again_in, *rest: old(
        state, now, turn, reason, again_in or ZERO, *rest
    ),
)
mutant(
    "DUR-HAND-BACK",
    "costs an attempt",
    RULES,
    hand_back=lambda _, state, now, turn, again_in: RULES.fail(state, now, turn, "", again_in),
)
mutant("DUR-HAND-BACK", "answers nothing when the claim was lost", RULES, hand_back=needs_the_claim)

# ------------------------------------------------------------------------- what a pass has not seen


async def looks_outside(old, self, turn, value, *, seen=None):
    inbox = self.memory.see(turn.holder.workflow).ledger.records.inbox
    if seen is not None and inbox and f"inbox:{inbox:020}" > seen:
        raise Unread(turn.holder.workflow)
    await turns(2)
    return await old(self, turn, value)


def repeats_are_unread(old, state, now, turn, encoded, seen):
    return (
        old(without(state, OUTCOME), now, turn, encoded, seen)
        if seen is not None
        else old(state, now, turn, encoded, seen)
    )


def unread_releases(old, state, now, turn, encoded, seen):
    after, answer = old(state, now, turn, encoded, seen)
    return RULES.release(after, now, turn.holder) if answer is RULES.UNREAD else after, answer


mutant("DUR-FINISH-UNREAD", "does not look", RULES, finish=lambda old, *rest: old(*rest[:4]))
mutant("DUR-FINISH-UNREAD", "looks outside the write", Durable, finish=looks_outside)
mutant(
    "DUR-FINISH-UNREAD",
    "looks when it was not asked to",
    RULES,
    finish=lambda old, *rest: old(*rest[:4], rest[4] or ""),
)
mutant("DUR-FINISH-UNREAD", "releases the claim when it refuses", RULES, finish=unread_releases)
mutant("DUR-FINISH-UNREAD", "looks also when it is repeated", RULES, finish=repeats_are_unread)


def says(change):
    """An end after which the catalog shows something else:
    `change(what was said before, what is said now)`.
    """

    def end(old, state, *rest):
        after = old(state, *rest)
        return ledger(after, said=change(state.ledger.said, after.ledger.said))

    return end


def finish_says(old, state, *rest):
    after, answer = old(state, *rest)
    return ledger(after, said=state.ledger.said), answer


def begin_forgets(old, state, *rest):
    after, turn = old(state, *rest)
    return ledger(after, said=Said()) if turn else after, turn


def anybody_says(old, state, now, turn, *rest):
    after = old(state, now, turn, *rest)
    said = (
        Said(failure=RULES.Failure(rest[0], now))
        if isinstance(rest[0], str)
        else Said(tuple(rest[1]))
    )
    return ledger(after, said=said)


mutant("DUR-KEEP-SAID", "says nothing", RULES, renew_turn=lambda old, *rest: old(*rest[:4]))
mutant("DUR-PAUSE-SAID", "says nothing", RULES, pause=says(lambda *_: Said()))
mutant(
    "DUR-PAUSE-SAID",
    "the traceback is dropped",
    RULES,
    pause=says(lambda _, now: replace(now, failure=now.failure and replace(now.failure, trace=""))),
)
mutant(
    "DUR-PAUSE-SAID",
    "the failure before stays when there is none",
    RULES,
    pause=says(lambda before, now: replace(now, failure=now.failure or before.failure)),
)
mutant("DUR-PAUSE-SAID", "forgotten when the next pass begins", RULES, begin=begin_forgets)
mutant("DUR-PAUSE-SAID", "stays when the workflow is finished", RULES, finish=finish_says)
mutant(
    "DUR-PAUSE-SAID",
    "forgotten when a turn is handed back",
    RULES,
    hand_back=says(lambda *_: Said()),
)
mutant(
    "DUR-FAIL-SAID",
    "only what has failed shows its failure",
    RULES,
    fail=lambda old, state, now, turn, reason, again_in, *rest: (
        ledger(old(state, now, turn, reason, again_in, *rest), said=Said())
        if again_in
        else old(state, now, turn, reason, again_in, *rest)
    ),
)
mutant(
    "DUR-FAIL-SAID",
    "forgets what the workflow waited for",
    RULES,
    fail=says(lambda _, now: replace(now, waiting=())),
)
mutant(
    "DUR-FAIL-SAID", "a superseded pass has its say", RULES, fail=anybody_says, pause=anybody_says
)

# -------------------------------------------------------------------------------------- TURN-FENCED


def of_the_rival(old, state, now, turn, *rest):
    return old(state, now, replace(turn, holder=as_current(state, turn.holder)), *rest)


def gives_up_the_rivals(old, state, now, turn, reason, again_in, *rest):
    taken = turn if again_in else replace(turn, delivery=as_taken(state, turn.delivery))
    return old(state, now, taken, reason, again_in, *rest)


def fenced_answers(old, state, *rest):
    after, answer = old(state, *rest)
    return gone(after) if answer is FENCED else after, answer


def repeated_is_fenced(old, state, *rest):
    return old(state, *rest) if state.ledger.claim and state.ledger.claim.held else (state, FENCED)


def lands_after_an_end(_, state, now, turn, encoded, __):
    after, answer = RULES.record(state, now, turn.holder, OUTCOME, encoded)
    return after if answer is FENCED else RULES.release(after, now, turn.holder), answer


mutant(
    "DUR-TURN-FENCED",
    "a superseded finish answers for the rival's delivery",
    RULES,
    finish=fenced_answers,
)
mutant("DUR-TURN-FENCED", "a repeated finish is fenced", RULES, finish=repeated_is_fenced)
mutant(
    "DUR-TURN-FENCED",
    "pause by a superseded pass releases the rival's claim",
    RULES,
    pause=of_the_rival,
)
mutant(
    "DUR-TURN-FENCED",
    "give_up by a superseded pass gives up the rival's",
    RULES,
    fail=gives_up_the_rivals,
)
mutant("DUR-TURN-FENCED", "a finish after another end lands", RULES, finish=lands_after_an_end)
mutant(
    "DUR-TURN-FENCED",
    "where the claim is lost the delivery is not answered",
    RULES,
    pause=needs_the_claim,
)

# ----------------------------------------------------------------------------- result and co-commit


async def watch_spins(_, self, workflow, wait):
    ends = asyncio.get_running_loop().time() + wait.total_seconds()
    while await self.result(workflow) is None and asyncio.get_running_loop().time() < ends:
        pass


async def two_commits(_, self, workflow, key, value):
    recorded = await self.checkpointer.supply(workflow, key, value)
    await self.scheduler.make_due(workflow)
    return recorded


async def pauses_in_two(_, self, turn, due, **said):
    await self.checkpointer.release(turn.holder)
    await (
        self.scheduler.done(turn.delivery)
        if due is None
        else self.scheduler.wake_at(turn.delivery, due)
    )


async def takes_then_claims(_, self, wait, budget, **options):
    delivery = await self.scheduler.next_delivery(wait)
    holder = delivery and await self.checkpointer.claim(delivery.workflow, budget, self._lease)
    return (
        [Turn(holder, delivery, await self.checkpointer.load(delivery.workflow))] if holder else []
    )


async def twice_the_first(old, self, *rest, **options):
    given = list(await old(self, *rest, **options))
    return given + given[:1]


def accepts_any_halves(old, self, at):
    return self.accepting()


mutant(
    "DUR-RESULT",
    "None for a failed workflow",
    Durable,
    result=then(lambda ended, *_: None if isinstance(ended, Failed) else ended),
)
mutant(
    "DUR-RESULT",
    "an outcome of None is taken for none",
    Durable,
    result=then(lambda ended, *_: None if ended == Finished(None) else ended),
)
mutant("DUR-RESULT", "watch spins", Durable, watch=watch_spins)
mutant(
    "DUR-RESULT",
    "watch sleeps all of its wait",
    Durable,
    watch=lambda _, __, ___, wait: asyncio.sleep(wait.total_seconds()),
)
mutant("DUR-CO-COMMIT", "two commits behind one name, for a client", Durable, arrive=two_commits)
mutant("DUR-CO-COMMIT", "two commits behind one name, for a worker", Durable, pause=pauses_in_two)
mutant("DUR-CO-COMMIT", "a begin that takes, then claims", Durable, begin=takes_then_claims)
mutant(
    "DUR-CO-COMMIT",
    "halves that share nothing are accepted",
    LabHarness,
    refuse_halves=lambda *_: None,
)
mutant(
    "DUR-CO-COMMIT",
    "two workers get one workflow, and the second overwrites what the first ended",
    Durable,
    begin=twice_the_first,
)

# ------------------------------------------------------------------------------------------- joined


def wake_all(transaction):
    for workflow in transaction.staged:
        transaction.store.change(
            workflow,
            transaction.durable._queue,
            lambda state, now: (RULES.make_due(state, now), None),
        )


async def wakes_before_the_commit(old, self, *rest):
    recorded = await old(self, *rest)
    wake_all(self)
    return recorded


async def wakes_after_a_rollback(old, self):
    wake_all(self)
    await old(self)


async def wakes_nobody(old, self):
    self.staged = {name: gone(state) for name, state in self.staged.items()}
    await old(self)


mutant(
    "DUR-JOINED",
    "the wakeup is seen before the application commits",
    Transaction,
    arrive=wakes_before_the_commit,
)
mutant(
    "DUR-JOINED", "the wakeup stays after a rollback", Transaction, rollback=wakes_after_a_rollback
)
mutant(
    "DUR-JOINED",
    "calls of one transaction do not see each other",
    Transaction,
    state=lambda _, self, workflow: self.store.see(workflow, self.durable._queue),
)
mutant("DUR-JOINED", "a commit wakes nobody", Transaction, commit=wakes_nobody)
mutant(
    "DUR-JOINED",
    "reserved keys are taken",
    Transaction,
    arrive=lambda old, self, workflow, key, value: old(
        self, workflow, key.replace(":", "-"), value
    ),
)

# ------------------------------------------------------------------------------------------ catalog


def showing(change):
    """workflows that shows each in another way."""
    return then(lambda page, *_: [change(one) for one in page])


def all_of(old, self, **asked):
    return old(self, **{**asked, "after": None, "limit": 1_000_000})


async def prefix_is_a_pattern(old, self, *, prefix="", limit=100, **asked):
    pattern = re.escape(prefix).replace("%", ".*").replace("_", ".")
    return [one for one in await all_of(old, self, **asked) if re.match(pattern, one.workflow)][
        :limit
    ]


async def page_repeats(old, self, *, after=None, limit=100, **asked):
    return [
        one for one in await all_of(old, self, **asked) if after is None or one.workflow >= after
    ][:limit]


async def pages_by_place(old, self, *, after=None, limit=100, **asked):
    self.seen = vars(self).get("seen", 0) if after else 0
    page = list(await all_of(old, self, **asked))[::-1][self.seen : self.seen + limit]
    self.seen += limit
    return page


async def listing_takes(old, self, **asked):
    for state in self.memory.states(self._queue):
        if sleeps(state):
            self.memory.store.put(woken(state, attempt=state.wakeup.attempt + 1), self._queue)
    return await old(self, **asked)


async def lists_the_empty(old, self, *, prefix="", state=None, **asked):
    found = list(await old(self, prefix=prefix, state=state, **asked))
    unknown = prefix.startswith("unknown") and not found
    return [Listed(prefix, "waiting", 0, None, None, None, None, None, None)] if unknown else found


def sweeping(spared):
    """sweep that forgets what would spare a workflow."""

    def sweep(old, state, now, before):
        after, swept = old(spared(state), now, before)
        return (after, True) if swept else (state, False)

    return sweep


def sweeps_the_waiting(old, state, now, before):
    waiting = state.wakeup is None and state.ledger.records and RULES.held_until(state, now) is None
    return (RULES.discard(state)[0], True) if waiting else old(state, now, before)


def unfinished_expires(old, state, now, before):
    kept = listed(state)
    return (
        (RULES.discard(state)[0], True)
        if kept and now - kept[-1].at > timedelta(days=365)
        else old(state, now, before)
    )


def sweeps_all_queues(old, self, before):
    for state in self.states("default"):
        self.put(gone(state), "default")
    return old(self, before)


mutant(
    "CAT-LIST",
    "a sleeper is shown as waiting",
    Durable,
    workflows=showing(
        lambda one: replace(one, state="waiting") if one.state == "sleeping" else one
    ),
)
mutant(
    "CAT-LIST",
    "a finished workflow that was made due is shown as due",
    Durable,
    workflows=showing(
        lambda one: replace(one, state="due") if one.state == "finished" and one.due else one
    ),
)
mutant(
    "CAT-LIST",
    "nobody is named as its worker",
    Durable,
    workflows=showing(lambda one: replace(one, worker="")),
)
mutant(
    "CAT-LIST",
    "one without a wakeup is shown as due",
    Durable,
    workflows=showing(lambda one: replace(one, state="due") if one.state == "waiting" else one),
)
mutant(
    "CAT-QUEUE",
    "all seem to be of this queue",
    Durable,
    workflows=showing(lambda one: replace(one, other_queue="")),
)
mutant("CAT-LIST", "the prefix is a pattern", Durable, workflows=prefix_is_a_pattern)
mutant("CAT-LIST", "a page begins with the last of the one before", Durable, workflows=page_repeats)
mutant(
    "CAT-LIST",
    "pages go by place, so that what is written meanwhile shifts them",
    Durable,
    workflows=pages_by_place,
)
mutant("CAT-LIST", "listing counts an attempt", Durable, workflows=listing_takes)
mutant("CAT-LIST", "lists ids that have nothing", Durable, workflows=lists_the_empty)
mutant("CAT-SWEEP", "counts ten at most", Durable, sweep=then(lambda count, *_: min(count, 10)))
mutant(
    "CAT-SWEEP",
    "sweeps one that is claimed",
    RULES,
    sweep=sweeping(lambda state: ledger(state, claim=None)),
)
mutant("CAT-SWEEP", "sweeps one that is waiting", RULES, sweep=sweeps_the_waiting)
mutant("CAT-SWEEP", "an unfinished workflow expires", RULES, sweep=unfinished_expires)


async def fills_the_batch(old, self, wait, budget, *, limit=1, **options):
    """Wait for as many turns as the limit allows."""
    turns = list(await old(self, wait, budget, limit=limit, **options))
    if 0 < len(turns) < limit:
        turns += await old(self, wait, budget, limit=limit - len(turns), **options)
    return turns


mutant("DUR-BEGIN", "waits for a second turn", Durable, begin=fills_the_batch)
