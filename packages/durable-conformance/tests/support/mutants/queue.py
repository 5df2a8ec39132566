"""Mutants of the scheduler."""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import timedelta

from durable_conformance._reference import Wakeup
from durable_conformance.memory._queue import Queue, Sleeper
from mutants.harness import LabHarness
from mutants.records import each, ignores_the_nonce
from mutants.registry import mutant, woken
from mutants.store import RULES, Datastore, Scheduler

ZERO, HOUR = timedelta(0), timedelta(hours=1)


def is_out(state):
    """Say whether a delivery is out."""
    return state.wakeup is not None and state.wakeup.receipt is not None


def sleeps(state):
    """Say whether the workflow sleeps or is due, and is neither taken nor failed."""
    return state.wakeup is not None and state.wakeup.receipt is None and state.wakeup.reason is None


def has_failed(state):
    """Say whether the workflow has failed."""
    return state.wakeup is not None and state.wakeup.reason is not None


def names(state, delivery):
    """Say whether a delivery is the current one."""
    return state.wakeup is not None and state.wakeup.receipt == delivery.receipt


def as_taken(state, delivery):
    """Give a delivery that the reference takes for the current one."""
    return replace(delivery, receipt=state.wakeup.receipt) if is_out(state) else delivery


def only(when, otherwise):
    """A rule that holds only `when(state)`; else `otherwise(state, now)`."""

    def rule(old, state, *rest):
        return old(state, *rest) if when(state) else otherwise(state, *rest)

    return rule


def woken_then(when, **change):
    """A rule after which the wakeup is another one, `when(state before)`: each change is a function
    of both wakeups.
    """

    def rule(old, state, *rest):
        after = old(state, *rest)
        if after.wakeup is None or not when(state, *rest):
            return after
        return woken(
            after, **{name: do(state.wakeup, after.wakeup, *rest) for name, do in change.items()}
        )

    return rule


def unchanged(state, *_):
    return state


def gone(state, *_):
    return replace(state, wakeup=None)


def late(state):
    """Forget timers that were set again."""
    return gone(state) if sleeps(state) and state.wakeup.attempt > 1 else state


def goes_with_its_taker(old, state, now, *rest):
    if is_out(state) and state.wakeup.newer and state.wakeup.due <= now:
        return gone(state), None
    return old(state, now, *rest)


mutant(
    "SCH-READY-EVENTUALLY",
    "forgets a wakeup while a delivery is out",
    RULES,
    make_due=only(lambda state: not is_out(state), unchanged),
)
mutant("SCH-READY-EVENTUALLY", "a restart loses a timer", LabHarness, restart=each(late))
mutant(
    "SCH-READY-EVENTUALLY",
    "revives what has failed, unasked",
    RULES,
    make_due=lambda old, state, now, *_: old(state, now, True),
)
mutant(
    "SCH-READY-EVENTUALLY",
    "a revived workflow keeps its attempt",
    RULES,
    make_due=woken_then(
        lambda state, *_: has_failed(state), attempt=lambda before, *_: before.attempt
    ),
)
mutant(
    "SCH-READY-EVENTUALLY",
    "loses the count of what slept",
    RULES,
    make_due=woken_then(lambda state, *_: sleeps(state), attempt=lambda *_: 1, lapses=lambda *_: 0),
)
mutant(
    "SCH-READY-EVENTUALLY",
    "an earlier due time is put off until now",
    RULES,
    make_due=woken_then(lambda state, *_: sleeps(state), due=lambda _, __, now, ___: now),
)
mutant(
    "SCH-READY-EVENTUALLY",
    "a later due time stays as it was",
    RULES,
    make_due=only(lambda state: not sleeps(state), unchanged),
)
mutant(
    "SCH-READY-EVENTUALLY",
    "a first delivery is at attempt two",
    RULES,
    make_due=woken_then(lambda state, *_: state.wakeup is None, attempt=lambda *_: 2),
)
mutant(
    "SCH-READY-EVENTUALLY",
    "what was taken goes with its taker, and a wakeup that came since",
    RULES,
    next_delivery=goes_with_its_taker,
)


async def piles_up(old, self, workflow, **revive):
    self.memory.data[f"piled {workflow}"] = self.memory.data.get(f"piled {workflow}", 0) + sleeps(
        self.memory.see(workflow, self.queue)
    )
    await old(self, workflow, **revive)


def given_again(when):
    """next_delivery after which the workflow is due at once again."""

    async def next_delivery(old, self, wait):
        delivery = await old(self, wait)
        if delivery is not None and when(self.memory.data, delivery.workflow):
            self.memory.change(
                delivery.workflow,
                self.queue,
                lambda state, now: (replace(state, wakeup=Wakeup(now)), None),
            )
        return delivery

    return next_delivery


def took_one_of_the_pile(data, workflow):
    data[f"piled {workflow}"] = data.get(f"piled {workflow}", 0) - 1
    return data[f"piled {workflow}"] >= 0


def once(data, workflow):
    return (
        data.setdefault(f"once {workflow}", 0) == 0 and data.update({f"once {workflow}": 1}) is None
    )


mutant(
    "SCH-READY-COALESCE",
    "a wakeup during a pass is given out beside the running delivery",
    RULES,
    make_due=only(
        lambda state: not is_out(state), lambda state, now, *_: replace(state, wakeup=Wakeup(now))
    ),
)
mutant(
    "SCH-READY-COALESCE",
    "wakeups before a take pile up, two deliveries at once",
    Scheduler,
    make_due=piles_up,
    next_delivery=given_again(took_one_of_the_pile),
)


async def sleeps_its_wait(old, self, wait):
    delivery = await old(self, ZERO)
    if delivery is None and wait > ZERO:
        await asyncio.sleep(wait.total_seconds())
        delivery = await old(self, ZERO)
    return delivery


def last_first(old, self, now):
    due = [
        (wakeup.due, name)
        for name, wakeup in self.wakeups.items()
        if wakeup.due <= now and not wakeup.reason
    ]
    return max(due)[1] if due else None


async def looks_then_takes(old, self, wait):
    now = self.memory.clock.now()
    due = [
        state
        for state in self.memory.states(self.queue)
        if sleeps(state) and state.wakeup.due <= now
    ]
    await asyncio.sleep(0)
    for state in due[:1]:
        self.memory.store.put(state, self.queue)
    return await old(self, wait)


def with_lease(lease):
    return lambda old, state, now, given, receipt: old(state, now, lease(given), receipt)


async def lookers_lease(old, self, wait):
    now, data = self.memory.clock.now(), self.memory.data
    for state in self.memory.states(self.queue):
        if is_out(state) and data.get(f"taken {state.workflow}", now) + self._lease <= now:
            self.memory.store.put(woken(state, due=now), self.queue)
    delivery = await old(self, wait)
    if delivery is not None:
        data[f"taken {delivery.workflow}"] = now
    return delivery


mutant(
    "SCH-NEXT-WAIT",
    "sleeps all of its wait although something became due",
    Scheduler,
    next_delivery=sleeps_its_wait,
)
mutant(
    "SCH-NEXT-WAIT", "None at once", Scheduler, next_delivery=lambda old, self, _: old(self, ZERO)
)
mutant("SCH-NEXT-WAIT", "spins", Sleeper, sleep=lambda *_: asyncio.sleep(0))
mutant(
    "SCH-NEXT-WAIT",
    "is woken by what is made due, and not by what becomes due",
    Queue,
    next_due=lambda *_: None,
)
mutant(
    "SCH-NEXT-WAIT",
    "waits longer than it was told",
    Scheduler,
    next_delivery=lambda old, self, wait: old(self, max(wait, timedelta(seconds=3))),
)
mutant("SCH-NEXT-OLDEST", "last in, first out", Queue, pop=last_first)
mutant(
    "SCH-NEXT-ONE",
    "looks, lets the loop turn, then takes",
    Scheduler,
    next_delivery=looks_then_takes,
)
mutant(
    "SCH-NEXT-ONE", "the same wakeup is queued twice", Scheduler, next_delivery=given_again(once)
)
mutant(
    "SCH-NEXT-ONE",
    "taken over before the lease is over",
    RULES,
    next_delivery=with_lease(lambda lease: lease * 0.9),
)
mutant(
    "SCH-NEXT-ONE", "taken over by the lease of who looks", Scheduler, next_delivery=lookers_lease
)


async def removed_when_taken(old, self, wait):
    delivery = await old(self, wait)
    if delivery is not None:
        self.memory.change(delivery.workflow, self.queue, lambda state, _: (gone(state), None))
    return delivery


def lapse_not_counted(old, state, now, *rest):
    return old(
        woken(state, receipt=None) if is_out(state) and state.wakeup.due <= now else state,
        now,
        *rest,
    )


def same_receipt(old, state, now, lease, _):
    return old(state, now, lease, f"receipt of {state.workflow}")


def lapse_adds_one(old, state, *rest):
    after, delivery = old(state, *rest)
    if delivery is None or not is_out(state):
        return after, delivery
    return woken(after, lapses=state.wakeup.lapses), replace(delivery, lapses=state.wakeup.lapses)


def looks_through_all(old, self, queue, wait, lease):
    self.states(queue)
    return old(self, queue, wait, lease)


mutant("SCH-NEXT-LAPSED", "removed when it is taken", Scheduler, next_delivery=removed_when_taken)
mutant("SCH-NEXT-LAPSED", "a lapse is not counted", RULES, next_delivery=lapse_not_counted)
mutant("SCH-NEXT-LAPSED", "the same receipt after a lapse", RULES, next_delivery=same_receipt)
mutant(
    "SCH-NEXT-REPEAT",
    "a repeated take gives nothing, and the first lapses",
    Scheduler,
    next_delivery=ignores_the_nonce,
)
mutant(
    "SCH-NEXT-DEEP",
    "looks through all sleepers to find one that is due",
    Datastore,
    next_delivery=looks_through_all,
)

# -------------------------------------------------------------------------------------------- renew


def new_name(old, state, now, delivery, lease):
    after, kept = old(state, now, delivery, lease)
    return woken(after, receipt=f"{delivery.receipt}'") if names(state, delivery) else after, kept


def renewal_counts(old, state, now, delivery, lease):
    after, kept = old(state, now, delivery, lease)
    return after, replace(kept, attempt=kept.attempt + 1) if names(state, delivery) else kept


async def lost_raises(old, self, delivery):
    if not names(self.memory.see(delivery.workflow, self.queue), delivery):
        raise LookupError(delivery.receipt)
    return await old(self, delivery)


def brings_back(old, state, now, delivery, lease):
    if state.wakeup is None:
        return replace(state, wakeup=Wakeup(now + lease, receipt=delivery.receipt)), delivery
    return old(state, now, delivery, lease)


mutant(
    "SCH-RENEW-NAME",
    "a new receipt at each renewal, and the old delivery is given back",
    RULES,
    renew_delivery=new_name,
)
mutant(
    "SCH-RENEW-NAME",
    "a renewal keeps nothing",
    RULES,
    renew_delivery=lambda _, state, __, delivery, ___: (state, delivery),
)
mutant("SCH-RENEW-NAME", "a renewal counts as an attempt", RULES, renew_delivery=renewal_counts)
mutant(
    "SCH-RENEW-SILENT",
    "a stale receipt renews what its taker has",
    RULES,
    renew_delivery=lambda old, state, now, delivery, lease: (
        old(state, now, as_taken(state, delivery), lease)[0],
        delivery,
    ),
)
mutant("SCH-RENEW-SILENT", "on a lost delivery it raises", Scheduler, renew=lost_raises)
mutant(
    "SCH-RENEW-SILENT",
    "on a cancelled workflow it brings the delivery back",
    RULES,
    renew_delivery=brings_back,
)

# --------------------------------------------------------------------------- wake_at, done, give up


def waking(**change):
    """wake_at that sets another wakeup: each change is a function of the wakeups before and after,
    the time, and `when`.
    """

    def wake_at(old, state, now, delivery, when, attempt=1, lapses=0):
        after = old(state, now, delivery, when, attempt, lapses)
        if not names(state, delivery):
            return after
        return woken(
            after,
            **{name: do(state.wakeup, after.wakeup, now, when) for name, do in change.items()},
        )

    return wake_at


def for_anybody(old, state, now, delivery, *rest):
    return old(state, now, as_taken(state, delivery), *rest)


def at_the_latest(old, self, delivery, when, **counts):
    return old(self, delivery, min(when, self.memory.clock.now() + self._lease), **counts)


def reinstates(when):
    def wake_at(old, state, now, delivery, at, attempt=1, lapses=0):
        return (
            replace(state, wakeup=Wakeup(at, attempt, lapses))
            if when(state)
            else old(state, now, delivery, at, attempt, lapses)
        )

    return wake_at


mutant(
    "SCH-WAKE-ANSWERS", "the delivery is left to lapse as well", Scheduler, wake_at=at_the_latest
)
mutant(
    "SCH-WAKE-ANSWERS",
    "answers, and sets nothing",
    RULES,
    wake_at=lambda _, state, now, delivery, *__: RULES.done(state, now, delivery),
)
mutant(
    "SCH-WAKE-COUNT",
    "always at attempt one",
    RULES,
    wake_at=waking(attempt=lambda *_: 1, lapses=lambda *_: 0),
)
mutant(
    "SCH-WAKE-COUNT",
    "always one more",
    RULES,
    wake_at=waking(attempt=lambda before, *_: before.attempt + 1),
)
mutant("SCH-WAKE-COUNT", "a lapse adds to the attempt only", RULES, next_delivery=lapse_adds_one)
mutant(
    "SCH-WAKE-NOT-BEFORE",
    "given out early",
    RULES,
    wake_at=waking(due=lambda _, after, now, __: now + (after.due - now) / 2),
)
mutant(
    "SCH-WAKE-NOT-BEFORE",
    "a sleeper is woken by nothing but its time",
    RULES,
    make_due=only(lambda state: not sleeps(state), unchanged),
)
mutant(
    "SCH-WAKE-NOT-BEFORE",
    "due times cut to whole minutes",
    RULES,
    wake_at=waking(due=lambda _, after, *__: after.due.replace(second=0, microsecond=0)),
)
mutant(
    "SCH-WAKE-NEWER",
    "overwrites a wakeup that arrived since",
    RULES,
    wake_at=waking(due=lambda _, __, ___, when: when),
)
mutant(
    "SCH-WAKE-NEWER",
    "a newer wakeup loses the count that was passed",
    RULES,
    wake_at=waking(attempt=lambda before, after, *_: 1 if before.newer else after.attempt),
)
mutant(
    "SCH-WAKE-CANCELLED",
    "reinstates a cancelled workflow",
    RULES,
    wake_at=reinstates(lambda state: state.wakeup is None),
)
mutant("SCH-WAKE-STALE", "a stale receipt moves the new taker's wakeup", RULES, wake_at=for_anybody)
mutant(
    "SCH-WAKE-STALE",
    "an answered delivery moves what was set since",
    RULES,
    wake_at=reinstates(sleeps),
)


def newer_keeps_the_count(old, state, now, delivery):
    after = old(state, now, delivery)
    return woken(after, attempt=state.wakeup.attempt) if names(state, delivery) else after


def newer_revives(old, state, delivery, reason):
    if names(state, delivery) and state.wakeup.newer:
        return replace(state, wakeup=Wakeup(state.wakeup.due.replace(year=2000)))
    return old(state, delivery, reason)


def gives_up_the_cancelled(old, state, delivery, reason):
    return (
        replace(state, wakeup=Wakeup(delivery.due, reason=reason))
        if state.wakeup is None
        else old(state, delivery, reason)
    )


mutant("SCH-DONE-ANSWERS", "the delivery is left to lapse", RULES, done=lambda _, state, *__: state)
mutant(
    "SCH-DONE-NEWER",
    "drops a wakeup that came since",
    RULES,
    done=lambda _, state, __, delivery: gone(state) if names(state, delivery) else state,
)
mutant("SCH-DONE-NEWER", "the newer wakeup keeps the count", RULES, done=newer_keeps_the_count)
mutant("SCH-DONE-STALE", "a stale receipt removes what its taker has", RULES, done=for_anybody)
mutant(
    "SCH-DONE-CANCELLED",
    "brings back a wakeup from before the cancel",
    RULES,
    cancel=only(lambda state: not (is_out(state) and state.wakeup.newer), unchanged),
)
mutant(
    "SCH-BURY-KEEPS",
    "given out again when the lease is over",
    RULES,
    give_up=lambda _, state, *__: state,
)
mutant(
    "SCH-BURY-KEEPS",
    "the reason is cut",
    RULES,
    give_up=lambda old, state, delivery, reason: old(state, delivery, reason[:255]),
)
mutant("SCH-BURY-KEEPS", "a wakeup that came since brings it back", RULES, give_up=newer_revives)
mutant("SCH-BURY-CANCELLED", "gives up what was cancelled", RULES, give_up=gives_up_the_cancelled)
mutant(
    "SCH-BURY-STALE",
    "a stale receipt gives up",
    RULES,
    give_up=lambda old, state, delivery, reason: old(state, as_taken(state, delivery), reason),
)

# ------------------------------------------------------------------------------------------- cancel


async def remembers_the_count(old, self, workflow):
    wakeup = self.memory.see(workflow, self.queue).wakeup
    self.memory.data[f"count {workflow}"] = wakeup.attempt if wakeup else 1
    await old(self, workflow)


async def takes_up_the_count(old, self, workflow, **revive):
    await old(self, workflow, **revive)
    attempt = self.memory.data.pop(f"count {workflow}", 1)
    self.memory.change(
        workflow,
        self.queue,
        lambda state, _: (woken(state, attempt=max(attempt, state.wakeup.attempt)), None),
    )


async def reaches_all(old, self, workflow):
    for name in list(self.memory._queues):
        self.memory.change(workflow, name, lambda state, _: (gone(state), None))


mutant(
    "SCH-CANCEL-ALL",
    "misses timers",
    RULES,
    cancel=only(lambda state: not sleeps(state), unchanged),
)
mutant(
    "SCH-CANCEL-ALL",
    "misses the failed",
    RULES,
    cancel=only(lambda state: not has_failed(state), unchanged),
)
mutant(
    "SCH-CANCEL-ALL",
    "misses what is taken",
    RULES,
    cancel=only(lambda state: not is_out(state), unchanged),
)
mutant(
    "SCH-CANCEL-ALL",
    "the count outlives it",
    Scheduler,
    cancel=remembers_the_count,
    make_due=takes_up_the_count,
)
mutant(
    "SCH-QUEUE-NAMED",
    "one queue for all names",
    Datastore,
    _queue=lambda old, self, _: old(self, "one"),
)
mutant("SCH-QUEUE-NAMED", "cancel reaches every queue", Scheduler, cancel=reaches_all)
