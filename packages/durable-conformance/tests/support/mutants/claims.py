"""Mutants of claim, extend, renew, release and transact."""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
import inspect
import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from durable_conformance._reference import FENCED, Ledger
from durable_core.contract import Recorded
from durable_core.errors import Fenced, Misconfigured
from mutants.harness import HandEffects, LabHarness, NeverHarness, TearingHarness
from mutants.records import after_the_effect, at_work, ignores_the_nonce, lifts_the_budget, no_sign
from mutants.registry import as_current, claimed, ledger, moved, mutant, then, without
from mutants.store import (
    RULES,
    Checkpointer,
    Datastore,
    Hand,
    Link,
    NeverCheckpointer,
    TearingCheckpointer,
)

HOUR, DAY = timedelta(hours=1), timedelta(days=1)


async def looks_then_takes(old, self, workflow, budget, alive, **worker):
    if RULES.held_until(self.memory.see(workflow), self.memory.clock.now()):
        return None
    await asyncio.sleep(0)
    self.memory.change(workflow, None, lambda state, _: (ledger(state, claim=None), None))
    return await old(self, workflow, budget, alive, **worker)


async def own_instance_goes_through(old, self, workflow, budget, alive, **worker):
    mine = self.__dict__.setdefault("mine", set())
    if workflow in mine:
        self.memory.change(workflow, None, lambda state, _: (ledger(state, claim=None), None))
    holder = await old(self, workflow, budget, alive, **worker)
    mine.update([workflow] if holder else [])
    return holder


mutant(
    "CKP-CLAIM-ONE", "looks, lets the loop turn, then takes", Checkpointer, claim=looks_then_takes
)
mutant(
    "CKP-CLAIM-ONE",
    "granted while another pass is live",
    RULES,
    claim=lambda old, state, *rest: old(ledger(state, claim=None), *rest),
)
mutant(
    "CKP-CLAIM-ONE",
    "a pass keeps out other instances only",
    Checkpointer,
    claim=own_instance_goes_through,
)


def tokens(draw):
    """claim that draws its token in another way: `draw(state, now)`."""

    def claim(old, state, now, budget, alive, token=None, worker=""):
        drawn = draw(state, now)
        return old(ledger(state, issued=drawn - 1), now, budget, alive, drawn, worker)

    return claim


def own_counter(old, self, workflow, budget, alive, worker):
    drawn = self.drawn = vars(self).get("drawn", 0) + 1

    def step(state, now):
        return RULES.claim(ledger(state, issued=drawn - 1), now, budget, alive, drawn, worker)

    return self.store.change(workflow, None, step)


def per_workflow(state, _):
    return state.ledger.issued + 1


async def restarts_counting(old, self, at, *workflow):
    await old(self, at, *workflow)
    for state in self.store(at).states(at.queue):
        self.store(at).put(replace(state, ledger=Ledger(state.ledger.records)), at.queue)
    self.store(at)._token = 0


mutant(
    "CKP-CLAIM-RISING", "the token comes from the claimant's own counter", Link, claim=own_counter
)
mutant(
    "CKP-CLAIM-RISING",
    "the same token again after a release",
    RULES,
    claim=tokens(lambda state, _: max(state.ledger.issued, 1)),
)
mutant(
    "CKP-CLAIM-RISING",
    "the counter restarts when the claim lapses",
    RULES,
    claim=tokens(
        lambda state, _: (
            1 if state.ledger.claim and state.ledger.claim.held else state.ledger.issued + 1
        )
    ),
)
mutant(
    "CKP-CLAIM-RISING",
    "the token is the wall clock, in ticks",
    RULES,
    claim=tokens(lambda _, now: int(now.timestamp())),
)
mutant(
    "CKP-CLAIM-RISING",
    "release deletes the claim's row",
    RULES,
    claim=tokens(per_workflow),
    release=lambda _, state, *__: replace(state, ledger=Ledger(state.ledger.records)),
)
mutant("CKP-CLAIM-RISING", "the counter goes with a discard", RULES, claim=tokens(per_workflow))
mutant(
    "CKP-CLAIM-RISING", "the counter lives in the process", LabHarness, restart=restarts_counting
)
mutant(
    "CKP-CLAIM-RISING",
    "the counter is lost with the claim's storage",
    LabHarness,
    lose_claim=restarts_counting,
)


async def refusal_raises(old, self, workflow, *rest, **worker):
    holder = await old(self, workflow, *rest, **worker)
    if holder is None:
        raise Fenced(workflow, 0)
    return holder


def refusing(change):
    """claim that changes something when it refuses: `change(state, now, alive)`."""

    def claim(old, state, now, budget, alive, *rest):
        after, holder = old(state, now, budget, alive, *rest)
        return (after, holder) if holder else (change(state, now, alive), None)

    return claim


def fences_the_holder(state, *_):
    return claimed(ledger(state, issued=state.ledger.issued + 1), token=state.ledger.issued + 1)


mutant("CKP-CLAIM-REFUSED", "a refusal is an exception", Checkpointer, claim=refusal_raises)
mutant(
    "CKP-CLAIM-REFUSED",
    "a refused claim renews the holder's window",
    RULES,
    claim=refusing(lambda state, now, _: claimed(state, seen=now)),
)
mutant(
    "CKP-CLAIM-REFUSED",
    "a refused claim fences the holder",
    RULES,
    claim=refusing(fences_the_holder),
)
mutant(
    "CKP-CLAIM-REFUSED",
    "a refused claim leaves its own window in force",
    RULES,
    claim=refusing(
        lambda state, _, alive: claimed(state, alive=min(alive, state.ledger.claim.alive))
    ),
)
mutant(
    "CKP-CLAIM-REFUSED",
    "a claim waits for the holder's effect",
    Checkpointer,
    apply=at_work,
    claim=after_the_effect,
)


def granting(**change):
    """claim that grants another window: each change is a function of the claim, the time and the
    budget.
    """

    def claim(old, state, now, budget, *rest):
        after, holder = old(state, now, budget, *rest)
        claim = after.ledger.claim
        return claimed(
            after, **{name: do(claim, now, budget) for name, do in change.items()}
        ) if holder else after, holder

    return claim


mutant(
    "CKP-CLAIM-LAPSE",
    "a window longer than the budget is not capped",
    RULES,
    claim=granting(until=lambda claim, now, _: max(claim.until, now + claim.alive)),
)
mutant(
    "CKP-CLAIM-LAPSE",
    "only the budget frees it",
    RULES,
    claim=granting(alive=lambda _, __, budget: budget),
)
mutant(
    "CKP-CLAIM-LAPSE",
    "a lapsed claim needs a release",
    RULES,
    claim=granting(alive=lambda *_: DAY * 999, until=lambda _, now, __: now + DAY * 999),
)
mutant(
    "CKP-CLAIM-LAPSE",
    "granted slightly early",
    RULES,
    claim=granting(
        alive=lambda claim, *_: claim.alive * 0.9, until=lambda _, now, budget: now + budget * 0.9
    ),
)
mutant(
    "CKP-CLAIM-CLOCK",
    "deadlines from the client's clock",
    RULES,
    claim=lambda old, state, now, *rest: old(state, datetime.now(UTC), *rest),
)


async def time_read_early(old, self, workflow, budget, alive, *, worker=""):
    began, store = self.memory.clock.now(), self.memory.store
    while workflow in store.staged:  # noqa: ASYNC110 - nothing tells
        await asyncio.sleep(0.001)
    store._token += 1
    return store.change(
        workflow,
        None,
        lambda state, _: RULES.claim(state, began, budget, alive, store._token, worker),
    )


def back(old, state, *rest):
    """A refusal after which the window is not counted from now."""
    after, holder = old(state, *rest)
    return (after if holder else state), holder


def lapsed_in_the_future(old, state, now, *rest):
    ahead = state.ledger.claim is not None and state.ledger.claim.seen > now
    return old(ledger(state, claim=None) if ahead else state, now, *rest)


async def slowly(old, self, effect, hand):
    await asyncio.sleep(0)
    return await old(self, effect, hand)


def kept_expiry(old, self, workflow, ledger, now):
    before = self.expires.get(workflow)
    old(self, workflow, ledger, now)
    if before is not None:
        self.expires[workflow] = before


async def repeated_refusal(old, self, workflow, budget, alive, **worker):
    losing = self.memory.losing
    holder = await old(self, workflow, budget, alive, **worker)
    if losing and holder is None:
        self.memory.change(workflow, None, lambda state, _: (ledger(state, claim=None), None))
        return await old(self, workflow, budget, alive, **worker)
    return holder


mutant(
    "CKP-CLAIM-CLOCK",
    "the time is read before the wait for another's commit",
    Checkpointer,
    claim=time_read_early,
)
mutant(
    "CKP-CLAIM-BACK", "a claim of the future lapses when the clock has caught up", RULES, claim=back
)
mutant(
    "CKP-CLAIM-BACK",
    "a claim of the future is taken for a lapsed one",
    RULES,
    claim=lapsed_in_the_future,
)
mutant(
    "CKP-CLAIM-BACK",
    "a renewal is refused until the clock has caught up",
    RULES,
    renew=lambda old, state, now, *rest: (
        (state, False)
        if state.ledger.claim and state.ledger.claim.seen > now
        else old(state, now, *rest)
    ),
)
mutant(
    "CKP-CLAIM-KEPT",
    "a claim leaves the old time to live in force",
    Datastore,
    _keep_expiry=kept_expiry,
)
mutant("CKP-CLAIM-REPEAT", "a repeated claim is refused", Checkpointer, claim=ignores_the_nonce)
mutant(
    "CKP-CLAIM-REPEAT",
    "a repeat of a refused claim is granted",
    Checkpointer,
    claim=repeated_refusal,
)

# --------------------------------------------------------------------------- extend, renew, release


def extending(**change):
    """extend with another end: each change is a function of the claim before, the time and the
    budget.
    """

    def extend(old, state, now, holder, budget, alive):
        after, given = old(state, now, holder, budget, alive)
        before = state.ledger.claim
        return claimed(
            after, **{name: do(before, now, budget) for name, do in change.items()}
        ) if given else after, given

    return extend


def by_anybody(old, state, now, holder, *rest):
    return old(state, now, as_current(state, holder), *rest)


def revives(old, state, now, holder, alive):
    claim = state.ledger.claim
    if claim is not None and not claim.held:
        return claimed(state, held=True, token=holder.token, seen=now), True
    return old(state, now, holder, alive)


def moves_the_rivals(old, state, now, holder, *rest):
    return old(state, now, as_current(state, holder), *rest)[0], old(state, now, holder, *rest)[1]


async def lost_raises(old, self, holder, *rest):
    if not await old(self, holder, *rest):
        raise Fenced(holder.workflow, holder.token)
    return True


def past_the_budget(old, state, now, holder, alive):
    after, given = old(state, now, holder, alive)
    return claimed(
        after, until=max(after.ledger.claim.until, now + alive)
    ) if given else after, given


def true_though_spent(old, state, now, holder, alive):
    after, given = old(state, now, holder, alive)
    claim = state.ledger.claim
    return after, given or (claim is not None and claim.token == holder.token and claim.held)


def takes_back(old, state, now, holder, alive):
    mine = state.ledger.claim is not None and state.ledger.claim.token == holder.token
    return old(claimed(state, held=True) if mine else state, now, holder, alive)


def write_takes_back(old, state, now, *rest):
    after, answer = old(state, now, *rest)
    return claimed(after, held=True, seen=now) if isinstance(answer, Recorded) else after, answer


def says_it_landed(old, state, now, holder, key, encoded, *rest):
    claim = state.ledger.claim
    released = claim is not None and claim.token == holder.token and not claim.held
    return (
        (state, Recorded(encoded, True))
        if released
        else old(state, now, holder, key, encoded, *rest)
    )


def released_writes(old, state, now, holder, *rest):
    known = holder.token <= state.ledger.issued
    return old(state, now, as_current(state, holder), *rest) if known else (state, FENCED)


mutant(
    "CKP-EXTEND-GRANT",
    "a shorter budget brings the end forward",
    RULES,
    extend=extending(until=lambda _, now, budget: now + budget),
)
mutant(
    "CKP-EXTEND-GRANT",
    "an extension is no sign of life",
    RULES,
    extend=extending(seen=lambda claim, *_: claim.seen),
)
mutant(
    "CKP-EXTEND-GRANT",
    "the budget is added to the old end",
    RULES,
    extend=extending(until=lambda claim, _, budget: claim.until + budget),
)
mutant(
    "CKP-EXTEND-LAPSED",
    "a lapsed claim cannot be extended",
    RULES,
    extend=lambda old, state, now, *rest: (
        old(state, now, *rest) if RULES.held_until(state, now) else (state, False)
    ),
)
mutant("CKP-HOLD-LOST", "a superseded pass renews", RULES, renew=by_anybody)
mutant(
    "CKP-HOLD-LOST",
    "renew revives a claim that a rival has taken and released",
    RULES,
    renew=revives,
)
mutant(
    "CKP-HOLD-LOST", "a superseded pass moves the rival's budget", RULES, extend=moves_the_rivals
)
mutant("CKP-HOLD-LOST", "a superseded pass gets an exception", Checkpointer, renew=lost_raises)
mutant("CKP-RENEW-LIVE", "a renewal is no sign of life", RULES, renew=no_sign)
mutant("CKP-RENEW-LIVE", "a renewal keeps the claim past its budget", RULES, renew=past_the_budget)
mutant(
    "CKP-RENEW-BUDGET",
    "a renewal lifts a spent budget",
    RULES,
    renew=lambda _, state, now, holder, alive: RULES.extend(state, now, holder, alive, alive),
)
mutant("CKP-RENEW-BUDGET", "True although the budget is spent", RULES, renew=true_though_spent)
mutant(
    "CKP-RELEASE-FREE",
    "a superseded pass releases the rival's claim",
    RULES,
    release=lambda old, state, now, holder: old(state, now, as_current(state, holder)),
)
mutant("CKP-RELEASE-FREE", "release does nothing", RULES, release=lambda _, state, *__: state)
mutant(
    "CKP-RELEASE-FINAL",
    "renew after the release makes the claim live again",
    RULES,
    renew=takes_back,
)
mutant(
    "CKP-RELEASE-FINAL",
    "a write after the release takes the workflow back",
    RULES,
    record=write_takes_back,
)
mutant(
    "CKP-RELEASE-FINAL",
    "a write after the release says that it landed, and did not",
    RULES,
    record=says_it_landed,
)
mutant(
    "CKP-RELEASE-FINAL",
    "a released pass writes though somebody has claimed since",
    RULES,
    record=released_writes,
)

# ----------------------------------------------------------------------------------------- transact


async def again(self, effect):
    """Apply an effect once more."""
    hand = Hand()
    await self.apply(effect, hand)
    self.keep(hand)


def twice(when):
    """transact that applies its effect once more: `when(whether the key was known, holder)`."""

    async def transact(old, self, holder, key, effect):
        known = key in await self.load(holder.workflow)
        value = await old(self, holder, key, effect)
        if when(known, holder):
            await again(self, effect)
        return value

    return transact


def keeps_the_losers(old, self, state, now, holder, key, encoded, took, hand):
    after, answer = old(self, state, now, holder, key, encoded, took, hand)
    if isinstance(answer, Recorded) and not answer.first:
        self.keep(hand)
    return after, answer


async def forgets_effects(old, self, at):
    self.store(at).data.clear()


def applying(success, failure):
    """apply that commits what the effect did by itself, when it ends well or when it raises."""

    async def apply(old, self, effect, hand):
        try:
            value = await old(self, effect, hand)
        except BaseException:
            self.keep(hand) if failure else None
            raise
        if success(value):
            self.keep(hand)
            hand.changes.clear()
        return value

    return apply


def no_json(value):
    try:
        json.dumps(value)
    except TypeError, ValueError:
        return True
    return False


async def records_the_exception(old, self, holder, key, effect):
    try:
        return await old(self, holder, key, effect)
    except Exception as raised:
        await self.record(holder, key, repr(raised))
        raise


def only_the_effect(old, self, state, now, holder, key, encoded, took, hand):
    self.keep(hand)
    return state, Recorded(encoded, True)


async def record_follows(old, self, holder, key, effect):
    value = await old(self, holder, key, effect)
    await asyncio.sleep(0)
    return (await self.record(holder, key, value)).value


async def effect_follows(old, self, holder, key, effect):
    hands = []
    value = await old(self, holder, key, lambda hand: (hands.append(Hand()), effect(hands[0]))[1])
    await asyncio.sleep(0)
    for hand in hands:
        self.keep(hand)
    return value


def through_doubles(value, *_):
    return (
        int(float(value))
        if isinstance(value, int) and abs(value) > 2**53
        else []
        if value == {}
        else value
    )


mutant(
    "CKP-TRANSACT-ONCE",
    "whether the key is recorded is asked outside the commit",
    Checkpointer,
    commit=keeps_the_losers,
    apply=slowly,
)
mutant(
    "CKP-TRANSACT-ONCE",
    "applied again by every pass",
    Checkpointer,
    transact=twice(lambda _, holder: holder.token > 1),
)
mutant(
    "CKP-TRANSACT-ONCE",
    "a restart forgets effects and keeps records",
    LabHarness,
    restart=forgets_effects,
)
mutant(
    "CKP-TRANSACT-ATOMIC",
    "the effect runs on another connection",
    Checkpointer,
    apply=applying(lambda _: True, True),
)
mutant(
    "CKP-TRANSACT-ATOMIC",
    "what an effect wrote before it raised is committed",
    Checkpointer,
    apply=applying(lambda _: False, True),
)
mutant(
    "CKP-TRANSACT-ATOMIC",
    "an effect whose result is refused stays applied",
    Checkpointer,
    apply=applying(no_json, False),
)
mutant(
    "CKP-TRANSACT-ATOMIC",
    "an effect's exception is recorded as its result",
    Checkpointer,
    transact=records_the_exception,
)
mutant(
    "CKP-TRANSACT-ATOMIC",
    "the record follows in a second commit",
    Checkpointer,
    commit=only_the_effect,
    transact=record_follows,
)
mutant(
    "CKP-TRANSACT-ATOMIC",
    "the effect follows in a second commit",
    Checkpointer,
    transact=effect_follows,
)
mutant(
    "CKP-TRANSACT-ATOMIC",
    "a result goes through numbers that are doubles and tables without a type",
    Checkpointer,
    apply=then(through_doubles),
)
mutant(
    "CKP-TRANSACT-RECORDED",
    "applied before it is asked whether the key is recorded",
    Checkpointer,
    transact=twice(lambda known, _: known),
)


def stale_gets_the_record(old, state, now, holder, key):
    return old(
        state, now, as_current(state, holder) if key in state.ledger.records else holder, key
    )


async def effect_then_fence(old, self, holder, key, effect):
    try:
        return await old(self, holder, key, effect)
    except Fenced:
        await again(self, effect)
        raise


def without_effects_result(old, self, holder, key, effect):
    self.memory.change(holder.workflow, None, lambda state, _: (without(state, key), None))
    return old(self, holder, key, effect)


def goes_through(old, self, counter):
    def effect(hand):
        hand.add(counter)
        self.store.data[counter] = self.store.data.get(counter, 0) + 1
        raise RuntimeError("the transaction is over")

    return effect


async def hides_the_error(old, self, effect, hand):
    value = effect(hand)
    value = await value if inspect.isawaitable(value) else value
    hand.changes = {} if hand.broken else hand.changes
    return value


mutant(
    "CKP-TRANSACT-RECORDED",
    "a superseded pass gets the recorded value",
    RULES,
    recall=stale_gets_the_record,
)
mutant(
    "CKP-TRANSACT-FENCED", "effect first, fence second", Checkpointer, transact=effect_then_fence
)
mutant(
    "CKP-TRANSACT-FENCED",
    "record asks the fence, transact does not",
    RULES,
    recall=by_anybody,
    transact=by_anybody,
)
mutant(
    "CKP-TRANSACT-FENCED", "the fence is asked before the effect only", RULES, transact=by_anybody
)
mutant(
    "CKP-TRANSACT-FENCED",
    "the store is locked while an effect is at work",
    Checkpointer,
    apply=at_work,
    claim=after_the_effect,
    record=after_the_effect,
)
mutant(
    "CKP-TRANSACT-SUPPLIED",
    "the effect stands although a supply was first",
    Checkpointer,
    commit=keeps_the_losers,
)
mutant(
    "CKP-TRANSACT-SUPPLIED",
    "a value supplied before is overruled by the effect's",
    Checkpointer,
    transact=without_effects_result,
)
mutant(
    "CKP-TRANSACT-OWN",
    "a raw commit inside the effect goes through",
    HandEffects,
    commit=goes_through,
)
mutant(
    "CKP-TRANSACT-OWN",
    "a database error that the effect swallowed becomes a record",
    Checkpointer,
    apply=hides_the_error,
)
mutant("CKP-TRANSACT-LIVE", "an effect is no sign of life", RULES, transact=no_sign, recall=no_sign)
mutant("CKP-TRANSACT-LIVE", "an effect lifts the budget", RULES, transact=lifts_the_budget)


async def runs_whatever_comes(old, self, holder, key, effect):
    if callable(effect):
        effect(Hand())
    raise Misconfigured("this store has no effects")


async def records_the_effect(old, self, holder, key, effect):
    return (await self.record(holder, key, str(effect))).value


async def tears_too_early(old, self, effect, hand):
    try:
        return await old(self, effect, hand)
    except Exception:
        hand.changes.setdefault("touched", 1)
        raise


def mend_moves(old, state, key, encoded):
    after, mended = old(state, key, encoded)
    return moved(after, key), mended


def torn_is_done(old, self, holder, key, reason, hand):
    self.memory.change(
        holder.workflow, None, lambda state, now: RULES.supply(state, now, key, "null")
    )
    self.keep(hand)


mutant(
    "CKP-TRANSACT-NEVER",
    "an effect handed to a store without effects is recorded",
    NeverCheckpointer,
    on=NeverHarness,
    transact=records_the_effect,
)
mutant(
    "CKP-TRANSACT-NEVER",
    "a store without effects runs whatever can be called",
    NeverCheckpointer,
    on=NeverHarness,
    transact=runs_whatever_comes,
)
mutant(
    "CKP-TRANSACT-TORN",
    "a half applied effect is reported as a clean failure",
    TearingCheckpointer,
    on=TearingHarness,
    torn=lambda _, self, *rest: self.keep(rest[-1]),
)
mutant(
    "CKP-TRANSACT-TORN",
    "a torn key is reported as done",
    TearingCheckpointer,
    on=TearingHarness,
    torn=torn_is_done,
)
mutant(
    "CKP-TRANSACT-TORN",
    "a failure before the first write tears as well",
    Checkpointer,
    on=TearingHarness,
    apply=tears_too_early,
)
mutant(
    "CKP-TRANSACT-TORN",
    "mend replaces whatever is there",
    TearingCheckpointer,
    on=TearingHarness,
    mend=then(lambda *_: True),
)
mutant(
    "CKP-TRANSACT-TORN",
    "the mark goes to the end when it is mended",
    RULES,
    on=TearingHarness,
    mend=mend_moves,
)
